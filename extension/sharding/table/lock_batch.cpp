#include "extension/sharding/table/lock_batch.h"

#include "extension/sharding/session/participant.h"
#include "extension/sharding/table/row_locks.h"
#include "extension/sharding/table/write_history.h"

extern "C" {
#include "access/tableam.h"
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
  // A change takes the other copies when it is mirrored.
  GroupSet copies = rules_.changes || lock.table == nullptr || lock.mode != LockTupleExclusive
                        ? GroupSet()
                        : lock.table->OtherCopies();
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
         (before == nullptr || before->state == LockState::kSettled ||
          before->state == LockState::kAsked);
}

List* LockBatch::ChooseRequest() {
  List* chosen = NIL;
  for (int i = next_; i < list_length(locks_) && list_length(chosen) < window_; ++i) {
    if (IsDue(i) && at(i).group == at(next_).group) {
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
  if (list_length(chosen) < 2) {
    at(next_).state = LockState::kLeft;
    return;
  }
  for (int i = 0; i < list_length(chosen); ++i) {
    const WantedLock& lock = at(list_nth_int(chosen, i));
    const WantedLock* before = Before(list_nth_int(chosen, i));
    StringInfo out =
        lock.table->Begin(lock.is_copy() ? Op::kTryLockCopy : Op::kTryLock, group, lock.chunk);
    lock.is_copy() ? PutBytes(out, lock.version.row) : PutTid(out, lock.version.tid);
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

bool LockBatch::Reach(int row) {
  if (rules_.changes && next_ > 0 && IsLastChanged(*at(next_ - 1).tid)) {
    at(next_ - 1).state = LockState::kChanged;
  }
  bool skipped = false;
  for (; next_ < list_length(locks_) && at(next_).row == row; ++next_) {
    WantedLock& lock = at(next_);
    if (lock.first != nullptr && lock.first->state == LockState::kChanged) {
      Settle(lock, kChangedByStatement);
    } else if (lock.first != nullptr && lock.first->version.lock == kChangedByStatement) {
      *lock.tid = *lock.first->tid;
    } else if (IsDue(next_)) {
      Ask();
    }
    skipped = skipped || lock.state == LockState::kSkipped;
  }
  return !skipped;
}

}  // namespace pgquorum::sharding
