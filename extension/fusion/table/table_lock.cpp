// Row locks: FOR UPDATE and its weaker forms, and the following of a row to its latest version.
#include "extension/fusion/table/row_locks.h"
#include "extension/fusion/table/table_am.h"
#include "extension/fusion/instance/remote_waits.h"
#include "extension/fusion/standby/upserts.h"

extern "C" {
#include "access/htup_details.h"
#include "access/transam.h"
#include "access/xact.h"
#include "executor/tuptable.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat_access.h"

namespace pgquorum::fusion::server {
namespace {

// The lock manager's modes conflict as the four strengths do.
LOCKMODE HeavyMode(RowLock lock) {
  constexpr LOCKMODE kModes[] = {AccessShareLock, RowShareLock, ExclusiveLock, AccessExclusiveLock};
  return kModes[static_cast<int>(lock)];
}

RowLock StrengthOf(LockTupleMode mode) {
  switch (mode) {
    case LockTupleKeyShare:
      return RowLock::kKeyShare;
    case LockTupleShare:
      return RowLock::kShare;
    case LockTupleNoKeyExclusive:
      return RowLock::kNoKeyUpdate;
    default:
      return RowLock::kUpdate;
  }
}

Touch TryLock(Engine& engine, Relation rel, RowAddress at, RowLock lock, const Writer& writer) {
  uint64_t segment = SegmentOf(rel);
  return pg::Boundary([&]() -> Result<Touch> {
    Result<TableStore*> table = engine.Table(segment);
    return table.ok() ? table.value()->Lock(at, lock, writer, engine.visibility) : table.status();
  });
}

// The version that replaced the one at `at`; false when it is not there any more.
bool Follow(Engine& engine, Relation rel, RowAddress& at) {
  if (!ReadScratch(engine, rel, at)) {
    return false;
  }
  VersionHeader version = HeaderOfVersion(engine.scratch);
  RowAddress next = version.next;
  if (next == at || !ReadScratch(engine, rel, next)) {
    return false;
  }
  at = next;
  return pg::Boundary(
      [&] { return engine.visibility.Follows(version, HeaderOfVersion(engine.scratch)); });
}

// Whether another version has taken the place of this one for good, or for this transaction.
bool IsReplaced(Engine& engine, const VersionHeader& version, RowAddress at) {
  return version.next != at && pg::Boundary([&]() -> Result<bool> {
           TxWord other;
           Result<VersionState> state = engine.visibility.StateOf(version, other);
           return state.ok() ? Result<bool>(state.value() == VersionState::kRemoved)
                             : state.status();
         });
}

// Goes on to the row's latest version, also where the lock that is wanted does not conflict with
// the changes in between. A row that this transaction has changed by this command or a later one is
// not to be touched: a function that the command called may have done that, and the caller tells it
// by the command's number.
Touch FollowToLast(Engine& engine, Relation rel, RowAddress& at, uint32_t command) {
  while (Follow(engine, rel, at)) {
    VersionHeader version = HeaderOfVersion(engine.scratch);
    TxWord changer = pg::Boundary([&] { return engine.visibility.ChangerOf(version); });
    if (!engine.own.Has(changer) && !IsReplaced(engine, version, at)) {
      return engine.own.Has(CreatorOf(version)) && version.creator_command >= command
                 ? Touch{TouchResult::kOwnCommand, {}, {}, version.creator_command}
                 : Touch{};
    }
  }
  return Touch{TouchResult::kRemoved};
}

bool WasMoved(Engine& engine, Relation rel, RowAddress at) {
  return ReadScratch(engine, rel, at) && (HeaderOfVersion(engine.scratch).marks & kMarkMoved) != 0;
}

// What to do about a touch that is not kOk.
enum class Next : uint8_t { kTryAgain, kFollow, kFail, kSkip };

struct Wanted {
  Relation rel;
  RowLock lock;
  LockWaitPolicy policy;
  uint8 flags;
};

Next AfterTouch(Engine& engine, const Wanted& wanted, RowAddress at, const Touch& touch,
                RowWait& waiting) {
  bool to_last = (wanted.flags & TUPLE_LOCK_FLAG_FIND_LAST_VERSION) != 0;
  if (touch.result == TouchResult::kWait) {
    if (waiting.Wait(touch, wanted.policy == LockWaitBlock ? Patience::kWait : Patience::kNone)) {
      return Next::kTryAgain;
    }
    if (wanted.policy == LockWaitSkip) {
      return Next::kSkip;
    }
    ereport(ERROR, (errcode(ERRCODE_LOCK_NOT_AVAILABLE),
                    errmsg("could not obtain lock on row in relation \"%s\"",
                           RelationGetRelationName(wanted.rel))));
  }
  if (touch.result == TouchResult::kRemoved && to_last && WasMoved(engine, wanted.rel, at)) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("tuple to be locked was already moved to another partition due to "
                           "concurrent update")));
  }
  return touch.result == TouchResult::kReplaced && to_last ? Next::kFollow : Next::kFail;
}

TM_Result Lock(Relation rel, ItemPointer tid, SnapshotData*, TupleTableSlot* slot,
               CommandId command, LockTupleMode mode, LockWaitPolicy policy, uint8 flags,
               TM_FailureData* failure) {
  Writer writer = CurrentWriter(command);
  Engine& engine = Use();
  RowAddress at = AddressOf(tid);
  Wanted wanted{rel, StrengthOf(mode), policy, flags};
  RowWait waiting(rel, at, wanted.lock);
  *failure = {};
  for (;;) {
    CHECK_FOR_INTERRUPTS();
    Touch touch = TryLock(engine, rel, at, wanted.lock, writer);
    if (touch.result == TouchResult::kOk) {
      break;
    }
    Next next = AfterTouch(engine, wanted, at, touch, waiting);
    if (next == Next::kTryAgain) {
      continue;
    }
    waiting.Done();
    if (next == Next::kSkip) {
      return TM_WouldBlock;
    }
    bool traversed = failure->traversed;
    if (next == Next::kFollow) {
      touch = FollowToLast(engine, rel, at, command);
    }
    if (touch.result != TouchResult::kOk) {
      if (touch.result == TouchResult::kInvisible && ReadScratch(engine, rel, at)) {
        // ON CONFLICT DO UPDATE of a row that the same command has inserted is the user's mistake.
        ShowOwnCreation(engine, rel, at, slot);
      }
      TM_Result result = FailAs(engine, rel, at, touch, failure);
      failure->traversed = traversed;
      return result;
    }
    failure->traversed = true;
    waiting = RowWait(rel, at, wanted.lock);
  }
  waiting.Done();
  if (!ReadScratch(engine, rel, at)) {
    elog(ERROR, "a locked row of a fusion table is gone");
  }
  SetTid(tid, at);
  StoreScratch(engine, rel, at, slot);
  return TM_Ok;
}

}  // namespace

bool RowWait::Wait(const Touch& touch, Patience patience) {
  Engine& engine = Use();
  // A wait in this server's line could not be ended to break a deadlock with another instance.
  if (touch.holder.instance() != engine.transactions.instance()) {
    Done();
    return AwaitEnd(touch.holder, patience);
  }
  // Who has a weaker lock already does not stand in line: the first in it may wait for him.
  if (!in_line_ && !touch.held) {
    ItemPointerData tid;
    SetTid(&tid, at_);
    if (patience == Patience::kWait) {
      BeginRowWait(engine, touch.holder);
      LockTuple(rel_, &tid, HeavyMode(lock_));
    } else if (!compat::TryLockTuple(rel_, &tid, HeavyMode(lock_))) {
      return false;
    }
    in_line_ = true;
  }
  return AwaitEnd(touch.holder, patience);
}

void RowWait::Done() {
  if (in_line_) {
    ItemPointerData tid;
    SetTid(&tid, at_);
    UnlockTuple(rel_, &tid, HeavyMode(lock_));
    in_line_ = false;
  }
}

TM_Result FailAs(Engine& engine, Relation rel, RowAddress at, const Touch& touch,
                 TM_FailureData* failure) {
  *failure = {};
  failure->xmax = InvalidTransactionId;
  failure->cmax = InvalidCommandId;
  RowAddress next = at;
  TM_Result result = TM_Invisible;
  switch (touch.result) {
    case TouchResult::kOwnCommand:
      failure->cmax = touch.command;
      // MERGE asks by it whether it was this transaction: the user's mistake.
      if (IsStandbyTransaction()) {
        RefuseSecondMerge(touch.command);
      } else {
        failure->xmax = GetCurrentTransactionId();
      }
      result = TM_SelfModified;
      break;
    case TouchResult::kRemoved:
      if (WasMoved(engine, rel, at)) {
        ItemPointerSetMovedPartitions(&failure->ctid);
        return TM_Updated;
      }
      result = TM_Deleted;
      break;
    case TouchResult::kReplaced:
      result = TM_Updated;
      if (ReadScratch(engine, rel, at)) {
        next = HeaderOfVersion(engine.scratch).next;
      }
      break;
    default:
      break;
  }
  SetTid(&failure->ctid, next);
  return result;
}

void FillLocks(TableAmRoutine& routine) {
  routine.tuple_lock = Lock;
}

}  // namespace pgquorum::fusion::server
