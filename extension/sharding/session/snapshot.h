// A statement's snapshots at the groups that it reads.
#pragma once

#include "extension/sharding/session/transaction_snapshot.h"

namespace pgquorum::sharding {

class GroupSnapshot {
 public:
  // Lives as long as the current memory context. `latest`: a new snapshot at any isolation level.
  static GroupSnapshot* Make(bool latest);
  // The one that the scans of this executor share; null if they have not asked with `create`.
  static GroupSnapshot* Of(EState* executor, bool create);

  void Need(GroupSet groups) {
    needed_ = needed_ | groups;
    ++scans_;
  }
  // Takes them, at one point in time with the query's own. `read_once`: the first scan runs
  // once and at once, so its own request may take the snapshot.
  void Take(bool read_once);
  int number() const { return number_; }

  // Where to read a reference table.
  int AnyGroup() const;

  // For ModuleHooks.
  static void AtFirstSnapshot(Snapshot copy, EState* executor);
  static void BeforeStableFunction(Oid function);
  static void BeforeRuleAction();
  static Datum Export(PGFunction export_here, FunctionCallInfo call);
  static void EndTransaction();

 private:
  static GroupSnapshot* WithNumber(int number);
  // At READ COMMITTED: takes one at all groups, for all queries with the active snapshot.
  static void ShareActive();
  static GroupSnapshot* FindShared(uint64 note);
  void Borrow(GroupSnapshot& shared);
  static void ReleaseUnlessShared(int number, GroupSet groups);
  static void Forget(void* argument);

  const EState* executor_ = nullptr;
  GroupSnapshot* next_ = nullptr;
  MemoryContextCallback cleanup_ = {};
  GroupSet needed_;
  int scans_ = 0;
  int number_ = kNewSnapshot;
  bool shared_ = false;    // the last one with its number releases it
  bool outlives_ = false;  // its memory, for the next action of a rule
};

// A standby's snapshots wait for the prepared branches on the chunks that its transaction reads.
void NoteReadChunk(int chunk);

}  // namespace pgquorum::sharding
