#include "extension/member/admission.h"

#include "pgcommon/port.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/walsender.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/procarray.h"
#include "utils/acl.h"
#include "utils/catcache.h"
#include "utils/guc.h"
#include "utils/syscache.h"
}

#include "backup/archive/task.h"
#include "cluster/policy/probe_policy.h"
#include "extension/hooks/events.h"
#include "extension/member/commit_gate.h"
#include "extension/member/member_tls.h"
#include "extension/member/node_certificate.h"
#include "extension/member/partner_guard.h"
#include "extension/member/timeline_guard.h"
#include "pgcommon/compat.h"
#include "pgcommon/shmem.h"

namespace pgquorum::admission {

namespace {

// The role under which members stream, rewind and copy.
constexpr char kReplicator[] = "pgquorum_replicator";

bool AdministratorsOnly(const shared::Root* root) {
  return root != nullptr && root->boot.mode != shared::Mode::kStandalone &&
         root->gate.admit.load(std::memory_order_acquire) ==
             static_cast<uint32_t>(shared::Admit::kAdministrators);
}

bool HasRole(Oid user, const char* name) {
  const Oid role = get_role_oid(name, true);
  return OidIsValid(user) && OidIsValid(role) && has_privs_of_role(user, role);
}

bool IsPrivileged(const char* user) {
  Oid role = get_role_oid(user, true);
  return OidIsValid(role) &&
         (superuser_arg(role) || strcmp(user, kReplicator) == 0 || HasRole(role, "pgquorum_admin"));
}

bool IsMonitor(Oid user) {
  return HasRole(user, "pgquorum_monitor");
}

// A closed node has no worker that could tell of the cluster, and not all of monitor_guard.h.
bool MayMonitor(Oid user) {
  return shmem::Attach()->boot.mode != shared::Mode::kClosed && IsMonitor(user);
}

// An application's role often has no memberships, which one look into the catalog shows.
bool IsOperatorOrMonitor(const char* user) {
  const Oid role = get_role_oid(user, true);
  CatCList* memberships = SearchSysCacheList1(AUTHMEMMEMROLE, ObjectIdGetDatum(role));
  const bool is_plain = memberships->n_members == 0 && !superuser_arg(role) &&
                        !std::string_view(user).starts_with("pgquorum_");
  ReleaseSysCacheList(memberships);
  return !is_plain && (IsPrivileged(user) || IsMonitor(role));
}

// Operators and monitoring still get in: they have to see the node, and to end the refusal.
void RefuseIfOutOfService(shared::Root* root, const char* user) {
  const bool exempt = IsOperatorOrMonitor(user);
  // Announced before the refusals are read: whoever sets one then finds this session.
  root->processes()[compat::MyProcNumber()].client_pid.store(exempt || am_walsender ? 0
                                                                                    : MyProcPid);
  const uint32_t refusals = root->gate.refusals.load() &
                            (am_walsender ? static_cast<uint32_t>(shared::Refusal::kFenced) : ~0U);
  if (refusals == 0 || exempt) {
    return;
  }
  const char* detail = "It is a standby, and read_from_followers is off.";
  if ((refusals & static_cast<uint32_t>(shared::Refusal::kFenced)) != 0) {
    detail = "It is fenced.";
  } else if ((refusals & static_cast<uint32_t>(shared::Refusal::kDrained)) != 0) {
    detail = "It is drained for maintenance.";
  }
  root->counters.connections_refused.fetch_add(1, std::memory_order_relaxed);
  ereport(FATAL,
          (errcode(ERRCODE_CANNOT_CONNECT_NOW), errmsg("this node does not serve clients now"),
           errdetail_internal("%s", detail), errhint("Connect to another node.")));
}

void Refuse(shared::Root* root, int level) {
  root->counters.connections_refused.fetch_add(1, std::memory_order_relaxed);
  bool closed = root->boot.mode == shared::Mode::kClosed;
  ereport(level,
          (errcode(ERRCODE_CANNOT_CONNECT_NOW), errmsg("this node does not serve clients now"),
           closed ? errdetail_internal("The node is closed: %s", root->boot.closed_reason.data)
                  : errdetail("It has not joined the current history of its cluster yet."),
           errhint("Connect to another node, or try again; administrators are admitted%s.",
                   closed ? "" : ", and members of pgquorum_monitor to the system views")));
}

void CheckAdmitted(const char* user, bool admits_monitors) {
  shared::Root* root = shmem::Attach();
  RefuseIfOutOfService(root, user);
  if (AdministratorsOnly(root) && !am_walsender && !IsPrivileged(user) &&
      !(admits_monitors && MayMonitor(get_role_oid(user, true)))) {
    Refuse(root, FATAL);
  }
}

// "node2.t7" in its parts. PostgreSQL compares the names of standbys without regard to case.
struct CountedName {
  bool counts;
  const char* node;  // not terminated
  std::size_t length;
  uint32_t timeline;
};

CountedName Parse(const char* name) {
  const char* dot = strrchr(name, '.');
  if (dot == nullptr || dot == name || (dot[1] != 't' && dot[1] != 'T') || dot[2] < '0' ||
      dot[2] > '9') {
    return {false, name, 0, 0};
  }
  char* end = nullptr;
  unsigned long timeline = strtoul(dot + 2, &end, 10);
  bool counts = *end == '\0' && timeline <= PG_UINT32_MAX;
  return {counts, name, static_cast<std::size_t>(dot - name), static_cast<uint32_t>(timeline)};
}

bool IsOf(const CountedName& name, const char* node) {
  return strlen(node) == name.length && pg_strncasecmp(node, name.node, name.length) == 0;
}

const shared::MemberView* Find(const shared::NodeView& view, const CountedName& name) {
  for (uint32_t i = 0; i < view.member_count; ++i) {
    if (IsOf(name, view.members[i].name.data)) {
      return &view.members[i];
    }
  }
  return nullptr;
}

// Why a name is refused; nothing when it is not.
struct Refusal {
  int sqlstate = 0;
  char detail[256] = "";

  template <typename... Arguments>
  Refusal& Because(int why, const char* format, Arguments... arguments) {
    sqlstate = why;
    if constexpr (sizeof...(arguments) == 0) {
      strlcpy(detail, format, sizeof(detail));
    } else {
      snprintf(detail, sizeof(detail), format, arguments...);
    }
    return *this;
  }
};

constexpr int kNotTheirs = ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION;
constexpr int kNotNow = ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE;

Refusal JudgeTimeline(const CountedName& name) {
  Refusal refusal;
  if (RecoveryInProgress()) {
    uint32_t next = shmem::Attach()->gate.next_timeline.load(std::memory_order_acquire);
    return name.timeline == 0 || name.timeline == next
               ? refusal
               : refusal.Because(kNotNow, "This server is not the primary.");
  }
  uint32_t timeline = GetWALInsertionTimeLine();
  return name.timeline == timeline
             ? refusal
             : refusal.Because(kNotNow, "This server writes timeline %u.", timeline);
}

// Two connections would count for two standbys.
Refusal JudgeTwins(const shared::MemberView& member) {
  Refusal refusal;
  int32_t other = shmem::TakeMemberName(member.raft_node_id);
  if (other == 0) {
    return refusal;
  }
  if (BackendPidGetProc(other) != nullptr) {
    kill(other, SIGTERM);
  }
  return refusal.Because(kNotNow, "Process %d streams under this name, and was told to end.",
                         other);
}

Refusal JudgeMember(const CountedName& name, const shared::MemberView* member) {
  if (member != nullptr && member->fenced != 0) {
    return Refusal().Because(kNotNow, "%s", "The node is fenced.");
  }
  Refusal refusal = JudgeTimeline(name);
  if (refusal.sqlstate != 0 || member == nullptr) {
    return refusal;
  }
  switch (member->admission) {
    case shared::Admission::kPledged:
      return refusal.Because(kNotNow, "%s",
                             "The node has pledged to a later epoch than this server's.");
    case shared::Admission::kDiverged:
      return refusal.Because(kNotNow, "%s", "Its WAL is not part of this server's history.");
    default:
      return name.timeline == 0 ? refusal : JudgeTwins(*member);
  }
}

// Nothing while the members are not known.
const shared::NodeView* ReadMembers(const shared::Root* root) {
  static shared::NodeView view;  // too large for the stack
  return root->node.Read(view) && view.member_count > 0 ? &view : nullptr;
}

// A node that has just been admitted by another member may arrive before this one has applied that.
template <typename Condition>
bool AwaitApplied(Condition holds) {
  constexpr uint64_t kPatienceNs = 3'000'000'000;
  constexpr long kLookMs = 10;
  const uint64_t deadline = shmem::BootTimeNs() + kPatienceNs;
  while (!holds()) {
    if (shmem::BootTimeNs() >= deadline) {
      return false;
    }
    CHECK_FOR_INTERRUPTS();
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kLookMs, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
  }
  return true;
}

const shared::MemberView* AwaitMember(const shared::Root* root, const char* name) {
  const shared::MemberView* member = nullptr;
  AwaitApplied([&] {
    const shared::NodeView* view = ReadMembers(root);
    member = view == nullptr ? nullptr : Find(*view, {false, name, strlen(name), 0});
    return member != nullptr;
  });
  return member;
}

// Data goes to members only, and not to a witness: its machine may be trusted less.
const shared::MemberView* CheckNodeCertificate(const shared::Root* root, const Port& connection) {
  const char* name = connection.peer_cn;
  if (name == nullptr) {
    return nullptr;  // the administrator has chosen another method in pg_hba.conf
  }
  if (root->boot.mode == shared::Mode::kClosed) {
    ereport(FATAL, (errcode(ERRCODE_CANNOT_CONNECT_NOW), errmsg("this node is closed"),
                    errdetail_internal("%s", root->boot.closed_reason.data)));
  }
  if (!member::node_certificate::IsFromClusterAuthority(connection,
                                                        root->boot.state_directory.data)) {
    ereport(FATAL,
            (errcode(kNotTheirs),
             errmsg("the certificate of \"%s\" was not issued by the cluster's authority", name)));
  }
  const shared::MemberView* member = AwaitMember(root, name);
  if (member == nullptr && ReadMembers(root) == nullptr) {
    ereport(FATAL, (errcode(ERRCODE_CANNOT_CONNECT_NOW),
                    errmsg("this node does not know its cluster's members yet")));
  }
  if (member == nullptr) {
    ereport(FATAL, (errcode(kNotTheirs),
                    errmsg("node \"%s\" is not a member of cluster \"%s\"", name,
                           root->boot.cluster_name.data),
                    errhint("A removed node comes back with pgquorum cluster join.")));
  }
  const char* state = root->boot.state_directory.data;
  if (!AwaitApplied([&] {
        return member::node_certificate::HasMemberKey(connection, member->name.data, state);
      })) {
    ereport(FATAL, (errcode(kNotTheirs),
                    errmsg("the key of the certificate is not recorded for node \"%s\"", name),
                    errhint("If the node has a new key, record it with system.set_member_key().")));
  }
  if (member->fenced != 0) {
    ereport(FATAL, (errcode(ERRCODE_CANNOT_CONNECT_NOW), errmsg("node \"%s\" is fenced", name)));
  }
  if (member->role == shared::MemberRole::kWitness) {
    ereport(FATAL, (errcode(kNotTheirs), errmsg("node \"%s\" is a witness", name),
                    errdetail("It gets no data: it neither copies nor streams.")));
  }
  return member;
}

Refusal Judge(const shared::Root* root, const CountedName& name, const Port& connection) {
  const shared::NodeView* view = ReadMembers(root);
  bool known = view != nullptr;
  const shared::MemberView* member = known ? Find(*view, name) : nullptr;
  Refusal refusal;
  if (strcmp(connection.user_name, kReplicator) != 0) {
    return known && member == nullptr
               ? refusal  // somebody else's standby
               : refusal.Because(kNotTheirs, "Only %s may use the name of a member.", kReplicator);
  }
  if (member::partner_guard::IsPartnerSession()) {
    return refusal.Because(kNotTheirs, "%s", "The connection belongs to the other cluster.");
  }
  if (connection.peer_cn != nullptr && !IsOf(name, connection.peer_cn)) {
    return refusal.Because(kNotTheirs, "The certificate of the connection belongs to node \"%s\".",
                           connection.peer_cn);
  }
  if (known && member == nullptr) {
    return refusal.Because(kNotTheirs, "It is not a member of cluster \"%s\".",
                           root->boot.cluster_name.data);
  }
  return JudgeMember(name, member);
}

void PauseForGate() {
  constexpr long kLookMs = 10;
  CHECK_FOR_INTERRUPTS();
  WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kLookMs, PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
}

}  // namespace

void AwaitSettling() {
  shared::Root* root = shmem::Attach();
  while (root != nullptr && !am_walsender &&
         shmem::BootTimeNs() < root->gate.settling_until_ns.load(std::memory_order_acquire)) {
    PauseForGate();
  }
}

// A router can take its client to another node, so monitoring roles get no exception here.
void CheckService(const char* user) {
  CheckAdmitted(user, false);
}

void CheckRouterCertificate(const Port& connection) {
  const shared::MemberView* member =
      member::member_tls::InUse() ? CheckNodeCertificate(shmem::Attach(), connection) : nullptr;
  if (member == nullptr || member->role == shared::MemberRole::kObserver ||
      !member::node_certificate::HasRecordedKey(member->name.data,
                                                shmem::Attach()->boot.state_directory.data)) {
    ereport(FATAL, (errcode(kNotTheirs),
                    errmsg("a router needs the recorded key of a voting member that holds data")));
  }
}

// A quarter of a probe's time would go into the exit handlers of libraries, which free memory.
// PostgreSQL's own callbacks have run by then.
static void ExitQuicklyIfProbe(const Port& port) {
  if (port.application_name != nullptr &&
      strcmp(port.application_name, consensus::kProbeApplication) == 0) {
    on_exit(
        [](int code, void* /*argument*/) {
          // Not yet, if somebody has called exit() instead of proc_exit().
          if (proc_exit_inprogress) {
            (void)fflush(nullptr);
            _exit(code);
          }
        },
        nullptr);
  }
}

void CheckLogin(const char* user) {
  shared::Root* root = shmem::Attach();
  if (root == nullptr || root->boot.mode == shared::Mode::kStandalone) {
    return;
  }
  // The cluster's authority must not vouch for the user's roles.
  if (member::member_tls::InUse() && strcmp(user, kReplicator) != 0) {
    ereport(FATAL, (errcode(kNotTheirs),
                    errmsg("this host name is reserved for connections of %s", kReplicator),
                    errhint("Connect by the server's address, or by its name in lower case.")));
  }
  CheckAdmitted(user, true);
  if (strcmp(user, kReplicator) == 0 && MyProcPort != nullptr) {
    if (!member::partner_guard::Admit(*MyProcPort)) {
      CheckNodeCertificate(root, *MyProcPort);
    }
    timeline_guard::GuardConnection();
    ExitQuicklyIfProbe(*MyProcPort);
  }
}

bool MayTakeName(const char* application_name, int* sqlstate, const char** detail) {
  shared::Root* root = shmem::Attach();
  CountedName name = Parse(application_name);
  if (root == nullptr || root->boot.mode == shared::Mode::kStandalone || MyProcPort == nullptr ||
      MyProcPort->user_name == nullptr || !name.counts) {
    return true;
  }
  static Refusal refusal;
  refusal = Judge(root, name, *MyProcPort);
  if (refusal.sqlstate == 0) {
    return true;
  }
  root->counters.connections_refused.fetch_add(1, std::memory_order_relaxed);
  *sqlstate = refusal.sqlstate;
  *detail = refusal.detail;
  return false;
}

namespace {

bool g_marked = false;

// A node that waits for its repair still hands over the WAL that is not archived yet.
bool FetchesForArchive() {
  return strcmp(MyProcPort->user_name, kReplicator) == 0 &&
         strcmp(application_name, archive::kFetchApplication) == 0;
}

// By the session's role: a SECURITY DEFINER function would hand the rows to its caller.
bool IsHeldBack() {
  return AdministratorsOnly(shmem::Attach()) && IsTransactionState() && MyProcPort != nullptr &&
         !am_walsender && !FetchesForArchive() && !HasRole(GetOuterUserId(), "pgquorum_admin") &&
         !superuser_arg(GetOuterUserId());
}

// Of the weakest source: what the session or its role asks for itself counts more.
void SetReadOnly(const char* value) {
  SetConfigOption("default_transaction_read_only", value, PGC_USERSET, PGC_S_DYNAMIC_DEFAULT);
}

}  // namespace

void MarkSession() {
  shared::Root* root = shmem::Attach();
  if (root == nullptr || root->boot.mode == shared::Mode::kStandalone || am_walsender ||
      RecoveryInProgress() || commit_gate::IsOpen()) {
    return;
  }
  g_marked = true;
  SetReadOnly("on");
}

void CheckStatement() {
  if (g_marked && !IsInParallelMode() && commit_gate::IsOpen()) {
    g_marked = false;
    SetReadOnly("off");
  }
  if (unlikely(MayHoldBack()) && IsHeldBack() && !MayMonitor(GetOuterUserId())) {
    RefuseUserData();
  }
}

bool OnlyMonitors() {
  return IsHeldBack() && MayMonitor(GetOuterUserId());
}

void RefuseUserData() {
  shared::Root* root = shmem::Attach();
  AwaitSettling();
  // A transaction of a fusion instance outlasts its server's promotion, however long that takes.
  while (AdministratorsOnly(root) && root->gate.settling_until_ns.load() != 0 &&
         hooks::Any<&hooks::Handlers::writes_on_standby>()) {
    PauseForGate();
  }
  if (AdministratorsOnly(root)) {
    Refuse(root, ERROR);
  }
}

}  // namespace pgquorum::admission
