// A statement's snapshots at the groups that it reads.
#pragma once

#include "extension/sharding/catalog.h"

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
  // Takes them, so that a distributed commit is in all or none. `read_once`: the first scan runs
  // once and at once, so its own request may take the snapshot.
  void Take(bool read_once);
  int number() const { return number_; }

  // Where to read a reference table.
  int AnyGroup() const;

 private:
  static void Forget(void* argument);

  const EState* executor_ = nullptr;
  GroupSnapshot* next_ = nullptr;
  MemoryContextCallback cleanup_ = {};
  GroupSet needed_;
  int scans_ = 0;
  int number_ = kNewSnapshot;
};

// A standby's snapshots wait for the prepared branches on the chunks that its transaction reads.
void NoteReadChunk(int chunk);

// Above READ COMMITTED, before the first use of a group. Raises if the snapshot lacks one of these.
void RequireTransactionSnapshot(GroupSet groups);
void ResetTransactionSnapshot();

}  // namespace pgquorum::sharding
