#include "extension/member/leader_reads.h"

#include "pgcommon/settings_memory.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include "extension/member/commit_gate.h"
#include "pgcommon/guc.h"
#include "pgcommon/raise.h"
#include "pgcommon/shmem.h"
#include "sqlstates.h"

namespace pgquorum::member::leader_reads {
namespace {

constexpr int kConfirmationTimeoutMs = 10'000;
// Between two attempts while Raft elects a leader.
constexpr long kConfirmationRetryMs = 20;

void RefuseOnStandby(const shared::Root* root) {
  static shared::NodeView view;  // too large for the stack
  const bool known = root != nullptr && root->node.Read(view) && view.primary_id != 0 &&
                     view.primary_id != root->boot.raft_node_id;
  ereport(ERROR,
          (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
           errmsg("cannot read on a standby while read_from_leader is on"),
           known ? errhint("Connect to the primary \"%s\" (%s:%u), or SET read_from_leader = off.",
                           view.primary_name.data, view.primary_host.data, view.primary_port)
                 : errhint("Connect to the primary, or SET read_from_leader = off.")));
}

bool AskWorker(const shared::Root& root, TimestampTz deadline) {
  shared::LeaderReads& reads = shmem::SettingsMemory().reads;
  const uint64_t ticket = reads.asked.fetch_add(1) + 1;
  if (root.worker.pid.load() != 0) {
    SetLatch(&ProcGlobal->allProcs[root.worker.procno.load()].procLatch);
  }
  ConditionVariablePrepareToSleep(&reads.changed);
  while (reads.answered.load() < ticket) {
    const long left_ms = TimestampDifferenceMilliseconds(GetCurrentTimestamp(), deadline);
    if (left_ms <= 0) {
      break;
    }
    ConditionVariableTimedSleep(&reads.changed, left_ms, PG_WAIT_EXTENSION);
  }
  ConditionVariableCancelSleep();
  return reads.confirmed.load() >= ticket;
}

void AwaitConfirmation(const shared::Root& root) {
  const TimestampTz deadline =
      TimestampTzPlusMilliseconds(GetCurrentTimestamp(), kConfirmationTimeoutMs);
  while (!AskWorker(root, deadline)) {
    if (!commit_gate::IsOpen() || GetCurrentTimestamp() >= deadline) {
      pg::ErrorText error = {};
      pg::FillErrorText(error, sqlstate::kConsensusUnavailable,
                        "could not confirm that this node is the primary");
      strlcpy(error.hint, "Connect to the current primary, or SET read_from_leader = off.",
              sizeof(error.hint));
      pg::Raise(error);
    }
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kConfirmationRetryMs,
              PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
  }
}

}  // namespace

void Confirm() {
  static TimestampTz confirmed_statement = 0;
  if (!guc::read_from_leader || MyBackendType != B_BACKEND ||
      confirmed_statement == GetCurrentStatementStartTimestamp()) {
    return;
  }
  const shared::Root* root = shmem::Attach();
  // A session outlives the promotion of its server, and so may its snapshot.
  if (RecoveryInProgress() || (ActiveSnapshotSet() && GetActiveSnapshot()->takenDuringRecovery)) {
    RefuseOnStandby(root);
  }
  if (root != nullptr && root->boot.mode != shared::Mode::kStandalone) {
    AwaitConfirmation(*root);
  }
  confirmed_statement = GetCurrentStatementStartTimestamp();
}

}  // namespace pgquorum::member::leader_reads
