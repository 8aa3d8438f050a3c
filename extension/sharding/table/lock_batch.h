// The row locks that the executor is about to take. A group takes many in one request, but waits
// for none: it stops at a row that another transaction holds or has changed, which the executor
// then asks for by itself. A locked row gets a new tid, whose kept version tells of the lock.
#pragma once

#include "extension/sharding/table/table_requests.h"

namespace pgquorum::sharding {

struct WantedLock {
  enum class State : uint8_t {
    kUnasked,
    kAsked,    // in the request that is being made
    kSettled,  // it is held, or not needed
    kSkipped,  // by SKIP LOCKED
    kLeft,     // to the executor
    kChanged,  // the executor has changed the row
  };

  int row = 0;  // of the batch; a joined row has several locks
  State state = State::kLeft;
  LockTupleMode mode = LockTupleExclusive;
  TableRequests* table = nullptr;
  int group = 0;  // another than the version's for a further copy of a reference table
  int chunk = 0;
  RowVersion version = {};
  ItemPointer tid = nullptr;          // where the executor will read it
  const WantedLock* first = nullptr;  // an earlier one for a change of the same row
  bool all_copies = false;  // the executor will lock a reference table's row before any change
  bool last_copy = false;
  // Of an ordinary table's row, in place of `table` and `version`.
  Relation heap = nullptr;
  bool held = false;  // for an earlier row of the join

  bool is_copy() const { return group != version.group; }
  bool IsAtServerOf(const WantedLock& other) const {
    return group == other.group && (heap == nullptr) == (other.heap == nullptr);
  }
};

// Allocates in the current memory context.
class LockBatch {
 public:
  struct Rules {
    CommandId command = InvalidCommandId;
    bool changes = false;  // the statement changes the rows
    bool ordered = false;  // no lock may be taken before an earlier one at another server
    bool skips = false;    // all locks have SKIP LOCKED
  };

  void Begin(const Rules& rules);
  void Add(const WantedLock& lock);
  // Before the executor gets each row. False if it is to be skipped.
  bool Reach(int row);

 private:
  WantedLock& at(int index) const { return *static_cast<WantedLock*>(list_nth(locks_, index)); }
  // The lock before it in the same row, or null.
  const WantedLock* Before(int index) const;
  bool IsDue(int index) const;
  List* ChooseRequest();
  void Ask();
  void LockHere();
  bool TryHere(WantedLock& lock) const;
  void ReadAnswer(StringInfo reply, WantedLock& lock) const;

  Rules rules_;
  List* locks_ = NIL;
  int next_ = 0;
  bool has_heap_ = false;
  int window_ = INT_MAX;  // locks in a request; it shrinks while rows are contended
};

}  // namespace pgquorum::sharding
