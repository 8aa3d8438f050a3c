#include "extension/sharding/session/snapshot.h"

#include "extension/sharding/locks.h"
#include "extension/sharding/session/commit_lanes.h"
#include "extension/sharding/session/common_snapshot.h"
#include "extension/sharding/session/exported_snapshot.h"
#include "extension/sharding/session/function_reach.h"
#include "extension/sharding/session/participant.h"
#include "extension/sharding/table/ddl.h"
#include "pgcommon/sharding_snapshot.h"

extern "C" {
#include "tcop/pquery.h"
}

namespace pgquorum::sharding {
namespace {

GroupSnapshot* g_snapshots = nullptr;
List* g_read_chunks = NIL;
// PL/pgSQL keeps an expression for the transaction. Its later evaluations announce each function
// only at its call, when another may have read ordinary tables already.
bool g_functions_read_groups = false;

// Nothing tells which action of a rule is the last. So their snapshot stays until the action of
// another statement ends, or the transaction.
struct KeptSnapshot {
  int number = kNewSnapshot;
  GroupSet groups;
};

KeptSnapshot g_between_actions;

// So that the group's next snapshot has every commit that is visible anywhere now.
void AwaitCommitsAt(int group) {
  const bool waits = ReadsAtomically();
  if (waits && TransactionStartedDuringRecovery()) {
    StringInfo out = At(group).Queue(Access::kRead);
    Put(out, Op::kAwaitBranches, *Preloaded().timeout_ms, list_length(g_read_chunks));
    for (int i = 0; i < list_length(g_read_chunks); ++i) {
      Put(out, list_nth_int(g_read_chunks, i));
    }
  } else if (waits) {
    CommitsUnderWay(GroupSet::Of(group)).Await();
  }
  At(group).AwaitSettled();
}

bool ReadsOrdinaryTables(const EState& executor) {
  for (const RangeTblEntry* entry : Each<RangeTblEntry>(executor.es_range_table)) {
    if (entry->rtekind == RTE_RELATION && RELKIND_HAS_STORAGE(entry->relkind) &&
        entry->relid >= FirstNormalObjectId && !FindTable(entry->relid) &&
        get_rel_persistence(entry->relid) != RELPERSISTENCE_TEMP) {
      return true;
    }
  }
  return NoteOf(executor.es_snapshot) == kUnreadWithFunction;
}

// The query's snapshot at this server, if it has to be of the same time as those at the groups.
Snapshot OwnSnapshotOf(const EState* executor) {
  const bool matters = executor != nullptr && !IsolationUsesXactSnapshot() &&
                       *Preloaded().atomic_reads && IsUnread(executor->es_snapshot) &&
                       !TransactionStartedDuringRecovery() && !IsInParallelMode() &&
                       ReadsOrdinaryTables(*executor);
  return matters ? executor->es_snapshot : nullptr;
}

bool ActiveSnapshotIsOf(CommandTag command) {
  return ActivePortal != nullptr && ActivePortal->commandTag == command &&
         ActivePortal->portalSnapshot == GetActiveSnapshot();
}

}  // namespace

void NoteReadChunk(int chunk) {
  if (TransactionStartedDuringRecovery()) {
    InContext(TopTransactionContext,
              [chunk] { g_read_chunks = list_append_unique_int(g_read_chunks, chunk); });
  }
}

GroupSnapshot* GroupSnapshot::Make(bool latest) {
  RequireCoordinator();
  return WithNumber(IsolationUsesXactSnapshot() && !latest && !ValidatesRows()
                        ? kTransactionSnapshot
                        : NextNumber());
}

GroupSnapshot* GroupSnapshot::WithNumber(int number) {
  auto* snapshot = New<GroupSnapshot>();
  snapshot->number_ = number;
  snapshot->next_ = std::exchange(g_snapshots, snapshot);
  snapshot->cleanup_ = {Forget, snapshot, nullptr};
  MemoryContextRegisterResetCallback(CurrentMemoryContext, &snapshot->cleanup_);
  return snapshot;
}

GroupSnapshot* GroupSnapshot::FindShared(uint64 note) {
  GroupSnapshot* oldest = nullptr;
  for (GroupSnapshot* each = g_snapshots; each != nullptr; each = each->next_) {
    oldest = each->shared_ && static_cast<uint64>(each->number_) == note ? each : oldest;
  }
  return oldest;
}

void GroupSnapshot::ShareActive() {
  Snapshot own = GetActiveSnapshot();
  if (!IsUnread(own) || !TakesSnapshotsAhead() ||
      !(TransactionStartedDuringRecovery() || Preloaded().gate_is_open())) {
    return;
  }
  GroupSnapshot* snapshot = WithNumber(NextNumber());
  snapshot->shared_ = true;
  NoteIfUnread(own, static_cast<uint64>(snapshot->number_));
  // A standby's transaction has one group, whose snapshot the first reader takes.
  if (!TransactionStartedDuringRecovery()) {
    PinChunks(LockKind::kAllChunks);
    snapshot->needed_ = TakeCommonSnapshot(snapshot->number_, Writers(),
                                           BeginWhereAvailable(ActiveGroups() - Writers()), own);
  }
}

void GroupSnapshot::BeforeStableFunction(Oid function) {
  const FunctionReach reach = HasTables() ? ReachOfFunction(function) : FunctionReach::kNoTable;
  g_functions_read_groups = g_functions_read_groups || reach == FunctionReach::kDistributedTables;
  // EXECUTE evaluates its arguments before its query is known.
  if (reach != FunctionReach::kNoTable &&
      (g_functions_read_groups || ActiveSnapshotIsOf(CMDTAG_EXECUTE))) {
    // COPY calls triggers with memory that lasts for one row.
    InContext(ActiveSnapshotIsOf(CMDTAG_COPY) ? ActivePortal->portalContext : CurrentMemoryContext,
              ShareActive);
  } else if (reach == FunctionReach::kOrdinaryTables) {
    NoteIfUnread(GetActiveSnapshot(), kUnreadWithFunction);
  }
}

void GroupSnapshot::BeforeRuleAction() {
  const SnapshotData* own = GetActiveSnapshot();
  if (!HasTables()) {
    return;
  }
  if (IsUnread(own)) {
    ShareActive();
  } else if (NoteOf(own) == static_cast<uint64>(g_between_actions.number)) {
    GroupSnapshot* resumed = WithNumber(g_between_actions.number);
    resumed->shared_ = true;
    resumed->needed_ = std::exchange(g_between_actions, {}).groups;
  }
  if (GroupSnapshot* shared = FindShared(NoteOf(own))) {
    shared->outlives_ = true;
  }
}

void GroupSnapshot::AtFirstSnapshot(Snapshot copy, EState* executor) {
  const GroupSnapshot* snapshot = executor == nullptr ? nullptr : Of(executor, false);
  BeginTransactionSnapshot(copy, snapshot == nullptr ? GroupSet() : snapshot->needed_);
}

Datum GroupSnapshot::Export(PGFunction export_here, FunctionCallInfo call) {
  if (!IsolationUsesXactSnapshot()) {
    ShareActive();
  }
  const Datum name = export_here(call);
  if (const GroupSnapshot* shared = FindShared(NoteOf(GetActiveSnapshot()))) {
    ExportAtGroups(TextDatumGetCString(name), shared->number_, shared->needed_);
  } else if (XactIsoLevel == XACT_REPEATABLE_READ && !ActiveGroups().empty()) {
    if (!*Preloaded().atomic_reads) {
      RequireTransactionSnapshot({});
    }
    ExportAtGroups(TextDatumGetCString(name), kTransactionSnapshot, TransactionSnapshotGroups());
  }
  return name;
}

void GroupSnapshot::EndTransaction() {
  g_read_chunks = NIL;
  g_functions_read_groups = false;
  g_between_actions = {};
  RemoveExports();
  ResetTransactionSnapshot();
}

void GroupSnapshot::Borrow(GroupSnapshot& shared) {
  for (const int group : needed_ - shared.needed_) {
    if (!TransactionStartedDuringRecovery() || !shared.needed_.empty()) {
      RefuseOnStandby("use several shard groups at once");
      RaiseNotInSnapshot(group);
    }
    for (int chunk = 0; chunk < kMaxChunks; ++chunk) {
      NoteReadChunk(chunk);
    }
    AwaitCommitsAt(group);
    Put(At(group).Queue(Access::kRead), Op::kSnapshot, shared.number_);
    Call(group);
    shared.needed_.Add(group);
  }
  shared_ = true;
  number_ = shared.number_;
  needed_ = shared.needed_;
}

void GroupSnapshot::Forget(void* argument) {
  auto* snapshot = static_cast<GroupSnapshot*>(argument);
  GroupSnapshot** place = &g_snapshots;
  while (*place != snapshot) {
    place = &(*place)->next_;
  }
  *place = snapshot->next_;
  KeptSnapshot ended = {snapshot->number_, snapshot->needed_};
  if (snapshot->outlives_) {
    std::swap(ended, g_between_actions);
  }
  ReleaseUnlessShared(ended.number, ended.groups);
}

void GroupSnapshot::ReleaseUnlessShared(int number, GroupSet groups) {
  if (number > 0 && number != g_between_actions.number &&
      FindShared(static_cast<uint64>(number)) == nullptr) {
    for (const int group : Participants() & groups) {
      At(group).Release(number);
    }
  }
}

GroupSnapshot* GroupSnapshot::Of(EState* executor, bool create) {
  while (executor->es_epq_active != nullptr) {
    executor = executor->es_epq_active->parentestate;
  }
  GroupSnapshot* snapshot = g_snapshots;
  while (snapshot != nullptr && snapshot->executor_ != executor) {
    snapshot = snapshot->next_;
  }
  if (snapshot == nullptr && create) {
    // Only the checks of foreign keys have a second snapshot.
    snapshot = Make(executor->es_crosscheck_snapshot != nullptr);
    snapshot->executor_ = executor;
  }
  return snapshot;
}

void GroupSnapshot::Take(bool read_once) {
  RequireTransactionSnapshot(needed_);
  if (number_ == kTransactionSnapshot || needed_.empty()) {
    return;
  }
  if (needed_.size() > 1) {
    RefuseOnStandby("use several shard groups at once");
  }
  if (GroupSnapshot* shared = executor_ == nullptr || ValidatesRows()
                                  ? nullptr
                                  : FindShared(NoteOf(executor_->es_snapshot))) {
    return Borrow(*shared);
  }
  if (Snapshot own = OwnSnapshotOf(executor_); own != nullptr || needed_.size() > 1) {
    TakeCommonSnapshot(number_, needed_, {}, own);
    return;
  }
  Participant& only = At(needed_.front());
  AwaitCommitsAt(needed_.front());
  if (read_once && scans_ == 1) {
    number_ = kNewSnapshot;
  } else {
    Put(only.Queue(Access::kRead), Op::kSnapshot, number_);
    Call(needed_.front());
  }
}

int GroupSnapshot::AnyGroup() const {
  const GroupSet active = ActiveGroups();
  GroupSet choice = active;
  for (const GroupSet better : {active - GroupSet{OwnSlot().unreachable},
                                TransactionSnapshotGroups(), needed_, Writers(), Participants()}) {
    choice = (choice & better).empty() ? choice : choice & better;
  }
  for (int skipped = MyProcPid % choice.size(); skipped > 0; --skipped) {
    ++choice;
  }
  return choice.front();
}

}  // namespace pgquorum::sharding
