// Snapshots of several groups and of the coordinator that are one point in time: the moment of the
// coordinator's, since no group has committed between its own snapshot and a later check.
#pragma once

#include "sharding/group_set.h"

namespace pgquorum::sharding {

// A call may jump out: no frame here has a destructor.
class SnapshotHost {
 public:
  // Excludes two-phase committers (CommitHost::SetCommitLock).
  virtual void HoldCommits(bool held) = 0;
  // Each group takes its snapshot. With `hold_ms`, it first closes and drains its CommitBarrier.
  // Returns those that answered and are not in doubt.
  virtual GroupSet TakeAtGroups(GroupSet groups, int hold_ms) = 0;
  // True if nothing has committed at the coordinator since TakeAtGroups() began.
  virtual bool TakeAtCoordinator() = 0;
  // Opens the barriers. Returns the groups that have committed nothing since their snapshots.
  virtual GroupSet Validate(GroupSet groups) = 0;

 protected:
  ~SnapshotHost() = default;
};

inline constexpr int kMaxSnapshotHoldMs = 800;

// Returns the groups that are in the snapshot. Attempt 0 holds back no one-phase commit.
GroupSet TryCommonSnapshot(SnapshotHost& host, GroupSet groups, int attempt);

}  // namespace pgquorum::sharding

#include "base/pure.h"
