#include "extension/sharding/session/snapshot.h"

#include "extension/sharding/locks.h"
#include "extension/sharding/session/commit_lanes.h"
#include "extension/sharding/session/participant.h"
#include "extension/sharding/table/ddl.h"

extern "C" {
#include "access/xlog.h"
}

namespace pgquorum::sharding {
namespace {

GroupSnapshot* g_snapshots = nullptr;
GroupSet g_in_transaction_snapshot;
List* g_read_chunks = NIL;

// A row lock that this transaction got may come from a commit that is still under way elsewhere.
bool MayDependOnCommit() {
  return !Writers().empty() || TransactionIdIsValid(GetTopTransactionIdIfAny());
}

// So that the group's next snapshot has every commit that is visible anywhere now.
void AwaitCommitsAt(int group) {
  const bool waits = *Preloaded().atomic_reads || MayDependOnCommit();
  if (waits && RecoveryInProgress()) {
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

// False if a group was in doubt or silent. The lock is never held while waiting for either.
bool TryTakeTogether(int number, GroupSet required, GroupSet& optional) {
  const GroupSet groups = required | optional;
  Exchange(groups);  // queued writes could wait for locks
  for (const int group : groups) {
    Put(At(group).Queue(Access::kRead), Op::kSnapshot, number);
    At(group).RequireIntact();
    At(group).Connect();
  }
  const LOCKTAG lock = TagOf(LockKind::kCommit);
  SetLock(lock, ShareLock, *Preloaded().atomic_reads || MayDependOnCommit());
  GroupSet failed;
  for (const int group : groups) {
    failed = IsSettled(group) ? failed : failed | GroupSet::Of(group);
    At(group).Send();
  }
  const Stopwatch held = Stopwatch::Started();
  for (const int group : groups) {
    if (Link& link = At(group).link();
        !link.Await(Max(held.LeftOf(kSilenceMs), 2)) || !link.succeeded()) {
      failed.Add(group);
    }
  }
  SetLock(lock, ShareLock, false);
  for (const int group : groups) {
    (failed & optional).Has(group) ? At(group).Abandon() : At(group).Receive();
  }
  optional = optional - failed;
  return (failed & required).empty();
}

GroupSet TakeTogether(int number, GroupSet required, GroupSet optional) {
  do {
    for (const int group : required) {
      At(group).AwaitSettled();
    }
  } while (!TryTakeTogether(number, required, optional));
  return required | optional;
}

}  // namespace

void RequireTransactionSnapshot(GroupSet groups) {
  if (!IsolationUsesXactSnapshot() || (groups - g_in_transaction_snapshot).empty()) {
    return;
  }
  for (const int group : groups - g_in_transaction_snapshot) {
    if (const char* name = At(group).name(); !g_in_transaction_snapshot.empty()) {
      ereport(ERROR,
              (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
               errmsg("shard group \"%s\" was not available when the transaction took its snapshot",
                      name),
               errhint("Run the transaction again.")));
    }
  }
  PinChunks(LockKind::kAllChunks);
  GroupSet others;
  for (const int group : ActiveGroups() - groups - GroupSet{OwnSlot().unreachable}) {
    if (!IsolationIsSerializable() && At(group).TryBegin()) {
      others.Add(group);
    }
  }
  g_in_transaction_snapshot = TakeTogether(kTransactionSnapshot, groups, others);
}

void ResetTransactionSnapshot() {
  g_in_transaction_snapshot = {};
  g_read_chunks = NIL;
}

void NoteReadChunk(int chunk) {
  if (RecoveryInProgress()) {
    InContext(TopTransactionContext,
              [chunk] { g_read_chunks = list_append_unique_int(g_read_chunks, chunk); });
  }
}

GroupSnapshot* GroupSnapshot::Make(bool latest) {
  RequirePrimary();
  auto* snapshot = New<GroupSnapshot>();
  snapshot->number_ = IsolationUsesXactSnapshot() && !latest && !ValidatesRows()
                          ? kTransactionSnapshot
                          : NextNumber();
  snapshot->next_ = std::exchange(g_snapshots, snapshot);
  snapshot->cleanup_ = {Forget, snapshot, nullptr};
  MemoryContextRegisterResetCallback(CurrentMemoryContext, &snapshot->cleanup_);
  return snapshot;
}

void GroupSnapshot::Forget(void* argument) {
  auto* snapshot = static_cast<GroupSnapshot*>(argument);
  GroupSnapshot** place = &g_snapshots;
  while (*place != snapshot) {
    place = &(*place)->next_;
  }
  *place = snapshot->next_;
  for (const int group : snapshot->number_ > 0 ? snapshot->needed_ & Participants() : GroupSet()) {
    At(group).Release(snapshot->number_);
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
    TakeTogether(number_, needed_, {});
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
  for (const GroupSet better : {active - GroupSet{OwnSlot().unreachable}, g_in_transaction_snapshot,
                                needed_, Writers(), Participants()}) {
    choice = (choice & better).empty() ? choice : choice & better;
  }
  for (int skipped = MyProcPid % choice.size(); skipped > 0; --skipped) {
    ++choice;
  }
  return choice.front();
}

}  // namespace pgquorum::sharding
