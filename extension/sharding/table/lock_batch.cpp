#include "extension/sharding/table/lock_batch.h"

#include "extension/sharding/session/participant.h"
#include "extension/sharding/table/row_locks.h"
#include "extension/sharding/table/write_history.h"

extern "C" {
#include "access/tableam.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::sharding {
namespace {

using LockState = WantedLock::State;

bool IsSameRow(const WantedLock& a, const WantedLock& b) {
  return memcmp(&a.version.tid, &b.version.tid, sizeof a.version.tid) == 0 && a.chunk == b.chunk &&
         a.table == b.table;
}

void Settle(WantedLock& lock, int mode) {
  lock.state = LockState::kSettled;
  lock.version.lock = mode;
  lock.version.subtransaction = GetCurrentSubTransactionId();
  *lock.tid = KeepRow(lock.version);
}

}  // namespace

void LockBatch::Begin(const Rules& rules) {
  rules_ = rules;
  locks_ = NIL;
  next_ = 0;
}

void LockBatch::Add(const WantedLock& lock) {
  WantedLock* added = &(*New<WantedLock>() = lock);
  for (const WantedLock* earlier : Each<WantedLock>(rules_.changes ? locks_ : NIL)) {
    if (IsSameRow(*earlier, lock)) {
      added->first = earlier;
      added->state = LockState::kSettled;
      break;
    }
  }
  locks_ = lappend(locks_, added);
  has_heap_ = has_heap_ || lock.heap != nullptr;
  // Otherwise a change takes the other copies when it is mirrored.
  GroupSet copies =
      lock.all_copies && lock.mode == LockTupleExclusive && added->state == LockState::kUnasked
          ? lock.table->OtherCopies()
          : GroupSet();
  for (; !copies.empty() && SharesKeysAtAnyCopy(lock.table->relation()); ++copies) {
    added = &(*New<WantedLock>() = lock);
    added->group = copies.front();
    added->last_copy = copies.size() == 1;
    locks_ = lappend(locks_, added);
  }
}

const WantedLock* LockBatch::Before(int index) const {
  return index > 0 && at(index - 1).row == at(index).row ? &at(index - 1) : nullptr;
}

// The executor gives a joined row up at the first lock that fails.
bool LockBatch::IsDue(int index) const {
  const WantedLock* before = Before(index);
  return at(index).state == LockState::kUnasked &&
         (before == nullptr || before->state == LockState::kAsked ||
          (before->state == LockState::kSettled && before->version.lock != kChangedByStatement));
}

List* LockBatch::ChooseRequest() {
  List* chosen = NIL;
  for (int i = next_; i < list_length(locks_) && list_length(chosen) < window_; ++i) {
    if (IsDue(i) && at(i).held) {
      const bool certain = Before(i) == nullptr || Before(i)->state == LockState::kSettled;
      at(i).state = certain ? LockState::kSettled : LockState::kUnasked;
    } else if (IsDue(i) && at(i).IsAtServerOf(at(next_))) {
      at(i).state = LockState::kAsked;
      chosen = lappend_int(chosen, i);
    } else if (rules_.ordered && at(i).state != LockState::kSettled) {
      break;
    }
  }
  return chosen;
}

void LockBatch::ReadAnswer(StringInfo reply, WantedLock& lock) const {
  const auto result = Get<TM_Result>(reply);
  const auto changed_by = Get<CommandId>(reply);
  lock.version.origin = Get<bool>(reply) ? RowOrigin::kOwn : RowOrigin::kOther;
  if (result == TM_Ok) {
    Settle(lock, lock.last_copy ? kLockedAtAllCopies : static_cast<int>(lock.mode));
  } else if (result == TM_SelfModified && rules_.changes && changed_by == rules_.command) {
    Settle(lock, kChangedByStatement);
  } else if (result == TM_BeingModified) {
    lock.state = LockState::kUnasked;
  } else {
    lock.state = result == TM_WouldBlock && rules_.skips && !lock.is_copy() ? LockState::kSkipped
                                                                            : LockState::kLeft;
  }
}

void LockBatch::Ask() {
  const int group = at(next_).group;
  const bool helps =
      !HasChangesAfter(at(next_).version.read_by) && TableRequests::TakesBatches(group);
  List* chosen = helps ? ChooseRequest() : NIL;
  // One lock saves nothing, but lets those of an ordinary table follow it.
  if (list_length(chosen) < (has_heap_ ? 1 : 2)) {
    at(next_).state = LockState::kLeft;
    return;
  }
  for (int i = 0; i < list_length(chosen); ++i) {
    const WantedLock& lock = at(list_nth_int(chosen, i));
    const WantedLock* before = Before(list_nth_int(chosen, i));
    StringInfo out =
        lock.table->Begin(lock.is_copy() ? Op::kTryLockCopy : Op::kTryLock, group, lock.chunk);
    if (lock.is_copy()) {
      PutBytes(out, lock.version.row);
    } else {
      PutTid(out, lock.version.tid);
    }
    Put(out, lock.mode,
        rules_.skips ? before != nullptr && before->state == LockState::kAsked : i > 0);
  }
  StringInfoData reply = Call(group);
  int tried = 0;
  for (int i = 0; i < list_length(chosen); ++i) {
    WantedLock& lock = at(list_nth_int(chosen, i));
    ReadAnswer(&reply, lock);
    tried += lock.state == LockState::kUnasked ? 0 : 1;
  }
  constexpr int kGrowth = 8;
  window_ = Max(kGrowth * tried, tried == list_length(chosen) ? window_ : 2);
}

bool LockBatch::TryHere(WantedLock& lock) const {
  ItemPointerData tid = *lock.tid;
  TM_FailureData failure = {};
  TupleTableSlot* row = table_slot_create(lock.heap, nullptr);
  // Only the weakest mode can be had beside an update.
  const TM_Result result = table_tuple_lock(
      lock.heap, &tid, GetActiveSnapshot(), row, rules_.command, lock.mode, LockWaitSkip,
      lock.mode == LockTupleKeyShare ? TUPLE_LOCK_FLAG_LOCK_UPDATE_IN_PROGRESS : 0, &failure);
  ExecDropSingleTupleTableSlot(row);
  lock.state = result == TM_Ok                           ? LockState::kSettled
               : result == TM_WouldBlock && rules_.skips ? LockState::kSkipped
                                                         : LockState::kLeft;
  for (WantedLock* other : Each<WantedLock>(result == TM_Ok && rules_.ordered ? locks_ : NIL)) {
    other->held = other->held || (other->heap == lock.heap && other->mode == lock.mode &&
                                  ItemPointerEquals(other->tid, lock.tid));
  }
  return lock.state != LockState::kLeft;
}

// The coordinator does as a group would. The executor then finds that it has the locks.
void LockBatch::LockHere() {
  const List* chosen = ChooseRequest();
  bool stopped = false;
  for (int i = 0; i < list_length(chosen); ++i) {
    const int index = list_nth_int(chosen, i);
    at(index).state = LockState::kUnasked;
    stopped = stopped || (IsDue(index) && !TryHere(at(index)));
  }
}

bool LockBatch::Reach(int row) {
  if (rules_.changes && next_ > 0 && IsLastChanged(*at(next_ - 1).tid)) {
    int last = next_ - 1;
    while (at(last).is_copy()) {
      --last;
    }
    at(last).state = LockState::kChanged;
  }
  bool skipped = false;
  for (; next_ < list_length(locks_) && at(next_).row == row; ++next_) {
    WantedLock& lock = at(next_);
    if (lock.first != nullptr && lock.first->state == LockState::kChanged) {
      Settle(lock, kChangedByStatement);
    } else if (lock.first != nullptr && lock.first->version.lock == kChangedByStatement) {
      *lock.tid = *lock.first->tid;
    } else if (IsDue(next_)) {
      if (lock.heap != nullptr) {
        LockHere();
      } else {
        Ask();
      }
    }
    skipped = skipped || lock.state == LockState::kSkipped;
  }
  return !skipped;
}

}  // namespace pgquorum::sharding
