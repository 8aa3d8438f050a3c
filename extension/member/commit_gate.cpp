#include "extension/member/commit_gate.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "replication/logicalworker.h"
#include "replication/origin.h"
#include "replication/syncrep.h"
#include "storage/latch.h"
#include "tcop/dest.h"
#include "tcop/tcopprot.h"
#include "utils/acl.h"
#include "utils/wait_event.h"
}

#include <csignal>
#include <string_view>

#include "extension/hooks/events.h"
#include "pgcommon/compat.h"
#include "pgcommon/shmem.h"
#include "extension/hooks/interfaces.h"

namespace pgquorum::commit_gate {

namespace {

// This backend's commit under way. Plain memory: errors jump over everything here.
struct InFlight {
  bool active;
  bool unbacked;  // no quorum stands behind the answer
  bool raised;    // synchronous_commit was raised for this commit
  int asked_synchronous_commit;
  uint64_t lease_deadline_ns;  // when the commit began; closing the gate erases the shared one
  sigset_t mask_before;
};
InFlight g_commit;

// How long the answer to a commit waits for a lapsed lease to be renewed.
constexpr uint64_t kRenewalTimeoutNs = 2'000'000'000;
constexpr long kRenewalPollMs = 10;

enum class Verdict { kOpen, kClosedNode, kSwitchover, kFenced, kLapsed, kListMissing };

Verdict Judge(const shared::Root& root) {
  const shared::Gate& gate = root.gate;
  if (root.boot.mode == shared::Mode::kClosed) {
    return Verdict::kClosedNode;
  }
  if (gate.open.load(std::memory_order_acquire) == 0) {
    return gate.retryable.load(std::memory_order_relaxed) != 0 ? Verdict::kSwitchover
                                                               : Verdict::kFenced;
  }
  if (shmem::BootTimeNs() >= gate.lease_deadline_ns.load(std::memory_order_acquire)) {
    return Verdict::kLapsed;
  }
  if (gate.required_acks.load(std::memory_order_relaxed) > 0 && !compat::SyncStandbysDefined()) {
    return Verdict::kListMissing;
  }
  return Verdict::kOpen;
}

const char* Explain(Verdict verdict) {
  switch (verdict) {
    case Verdict::kClosedNode:
      return "The node is closed; system.cluster_health says why.";
    case Verdict::kSwitchover:
      return "The primary is about to change.";
    case Verdict::kFenced:
      return "The cluster has not appointed this node, or has revoked it.";
    case Verdict::kLapsed:
      return "This node has not reached a majority of the cluster within the lease.";
    case Verdict::kListMissing:
      return "synchronous_standby_names is empty, but the cluster demands synchronous standbys.";
    case Verdict::kOpen:
      break;
  }
  return "";
}

// Routers know this error by the function's name.
[[noreturn]] void RefuseAtGate(shared::Root& root, Verdict verdict) {
  static shared::NodeView view;  // too large for the stack
  bool known =
      root.node.Read(view) && view.primary_id != 0 && view.primary_id != root.boot.raft_node_id;
  // A router sends the retry to the next primary.
  bool retry = verdict == Verdict::kSwitchover || hooks::g_router.retries_on_primary();
  ereport(ERROR,
          (errcode(retry ? ERRCODE_T_R_SERIALIZATION_FAILURE : ERRCODE_READ_ONLY_SQL_TRANSACTION),
           errmsg("this node may not write now"), errdetail_internal("%s", Explain(verdict)),
           known ? errhint("The primary is \"%s\" (%s:%u). The transaction was not committed.",
                           view.primary_name.data, view.primary_host.data, view.primary_port)
                 : errhint("The transaction was not committed; try again on the primary.")));
  pg_unreachable();
}

void HoldSignals() {
  sigset_t held;
  sigemptyset(&held);
  sigaddset(&held, SIGINT);
  sigaddset(&held, SIGTERM);
  sigprocmask(SIG_BLOCK, &held, &g_commit.mask_before);
}

void SetSynchronousCommit(int level) {
  synchronous_commit = level;
  assign_synchronous_commit(level, nullptr);
}

// A session with a replication origin applies another server's changes, and confirms to it what is
// flushed here. Subscriptions (subscriber_gate.cpp) and our own workers confirm only what a quorum
// has; of any other consumer that is not known.
bool ConfirmsLocalFlush() {
  if (replorigin_session_origin == InvalidRepOriginId ||
      replorigin_session_origin == DoNotReplicateId || IsLogicalWorker()) {
    return false;
  }
  return MyBgworkerEntry == nullptr ||
         !std::string_view(MyBgworkerEntry->bgw_library_name).starts_with("pgquorum");
}

// Every role may set the parameter, so GRANT SET ON PARAMETER has no other meaning for it.
bool MaySkipQuorum() {
  return pg_parameter_aclcheck("synchronous_commit", GetUserId(), ACL_SET) == ACLCHECK_OK ||
         IsAdministrator();
}

// Below "on" an answer is not backed by what the rule counts: a standby's disk.
void RaiseSynchronousCommit(shared::Root& root, bool needs_quorum) {
  g_commit.raised = false;
  g_commit.asked_synchronous_commit = synchronous_commit;
  if (synchronous_commit >= SYNCHRONOUS_COMMIT_REMOTE_FLUSH) {
    return;
  }
  if (SkipsQuorum(needs_quorum)) {
    root.counters.synchronous_commit_lowered.fetch_add(1, std::memory_order_relaxed);
    return;
  }
  SetSynchronousCommit(SYNCHRONOUS_COMMIT_REMOTE_FLUSH);
  g_commit.raised = true;
  root.counters.synchronous_commit_raised.fetch_add(1, std::memory_order_relaxed);
}

void Release(shared::Root& root) {
  g_commit.active = false;
  if (g_commit.raised) {
    SetSynchronousCommit(g_commit.asked_synchronous_commit);
  }
  root.counters.waiters.fetch_sub(1, std::memory_order_release);
  sigprocmask(SIG_SETMASK, &g_commit.mask_before, nullptr);
}

// A quorum alone does not make an answer safe: a failover with accept_loss can go on without the
// standbys that acknowledged, and waits only for the lease. Standbys that return acknowledge
// sooner than they renew the lease, so a lapsed one is awaited.
bool AwaitLease(const shared::Gate& gate) {
  uint64_t now = shmem::BootTimeNs();
  const uint64_t give_up_at = now + kRenewalTimeoutNs;
  while (now >= Max(g_commit.lease_deadline_ns, gate.lease_deadline_ns.load())) {
    if (now >= give_up_at) {
      return false;
    }
    (void)WaitLatch(nullptr, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kRenewalPollMs, PG_WAIT_EXTENSION);
    now = shmem::BootTimeNs();
  }
  return true;
}

// The connection ends without an answer: what a backend does that is terminated in the wait for a
// standby (syncrep.c).
void DropUnanswered(shared::Root& root) {
  root.counters.answers_dropped.fetch_add(1, std::memory_order_relaxed);
  ereport(LOG, (errmsg("dropping a connection without an answer"),
                errdetail("The lease expired during the commit.")));
  whereToSendOutput = DestNone;
  ProcDiePending = true;
  InterruptPending = true;
  SetLatch(MyLatch);
}

// COMMIT PREPARED does not set XactLastCommitEnd.
void PublishCommitLsn(std::atomic<uint64_t>& newest) {
  const uint64_t end = Max(XactLastCommitEnd, XactLastRecEnd);
  uint64_t seen = newest.load(std::memory_order_relaxed);
  while (seen < end && !newest.compare_exchange_weak(seen, end, std::memory_order_relaxed)) {
  }
}

}  // namespace

void BeginCommit(bool needs_quorum) {
  shared::Root* root = shmem::Attach();
  if (root == nullptr || root->boot.mode == shared::Mode::kStandalone || g_commit.active) {
    return;
  }
  root->counters.commits_checked.fetch_add(1, std::memory_order_relaxed);
  Verdict verdict = Judge(*root);
  if (verdict != Verdict::kOpen) {
    root->counters.commits_refused.fetch_add(1, std::memory_order_relaxed);
    RefuseAtGate(*root, verdict);
  }
  RaiseSynchronousCommit(*root, needs_quorum);
  HoldSignals();
  g_commit.active = true;
  g_commit.lease_deadline_ns = root->gate.lease_deadline_ns.load();
  g_commit.unbacked = root->gate.required_acks.load(std::memory_order_relaxed) == 0 ||
                      synchronous_commit < SYNCHRONOUS_COMMIT_REMOTE_WRITE;
  root->counters.waiters.fetch_add(1, std::memory_order_acq_rel);
  // What arrived before the signals were held is obeyed while an error still means "not committed";
  // the abort releases what was just taken.
  CHECK_FOR_INTERRUPTS();
  // A worker that closed the gate and then saw no waiters must be right: look again after counting.
  verdict = Judge(*root);
  if (verdict != Verdict::kOpen) {
    Release(*root);
    root->counters.commits_refused.fetch_add(1, std::memory_order_relaxed);
    RefuseAtGate(*root, verdict);
  }
}

void EndCommit() {
  if (!g_commit.active) {
    return;
  }
  shared::Root* root = shmem::Attach();
  PublishCommitLsn(root->counters.last_commit_lsn);
  bool late = g_commit.unbacked ? Judge(*root) != Verdict::kOpen : !AwaitLease(root->gate);
  Release(*root);
  if (late) {
    DropUnanswered(*root);
  }
}

void AbortCommit() {
  if (g_commit.active) {
    Release(*shmem::Attach());
  }
}

bool SkipsQuorum(bool needs_quorum) {
  return synchronous_commit < SYNCHRONOUS_COMMIT_REMOTE_FLUSH && !needs_quorum &&
         !ConfirmsLocalFlush() && MaySkipQuorum();
}

bool IsOpen() {
  shared::Root* root = shmem::Attach();
  return root != nullptr && Judge(*root) == Verdict::kOpen;
}

void RefuseWrites() {
  shared::Root* root = shmem::Attach();
  if (root == nullptr || root->boot.mode == shared::Mode::kStandalone || RecoveryInProgress()) {
    return;  // a standby refuses by itself
  }
  Verdict verdict = Judge(*root);
  if (verdict != Verdict::kOpen) {
    root->counters.writes_refused.fetch_add(1, std::memory_order_relaxed);
    RefuseAtGate(*root, verdict);
  }
}

bool IsAdministrator() {
  if (superuser()) {
    return true;
  }
  Oid role = get_role_oid("pgquorum_admin", true);
  return OidIsValid(role) && has_privs_of_role(GetUserId(), role);
}

}  // namespace pgquorum::commit_gate
