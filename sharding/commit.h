// A session's side of two-phase commit. The decision is a row that commits with the session's own
// transaction, so the caller runs: PrepareCommit(), its own commit, FinishCommit().
#pragma once

#include "sharding/group_set.h"

namespace pgquorum::sharding {

// A call that returns false may instead jump out: no frame here has a destructor.
class CommitHost {
 public:
  // While it is set, the resolver leaves the transaction's branches alone.
  virtual void SetRunning(bool running) = 0;
  // Excludes readers that take snapshots, but not other committers.
  virtual void SetCommitLock(bool held) = 0;
  virtual bool Prepare(GroupSet groups) = 0;
  virtual void InsertDecision(GroupSet groups) = 0;
  // Returns the groups that did not confirm.
  virtual GroupSet EndBranches(GroupSet groups, bool commit) = 0;
  // Nobody reads these groups until the resolver has settled them.
  virtual void MarkInDoubt(GroupSet groups) = 0;

 protected:
  ~CommitHost() = default;
};

bool PrepareCommit(CommitHost& host, GroupSet groups);
// `confirmed`: the coordinator's quorum has the decision. Returns the groups left to the resolver.
GroupSet FinishCommit(CommitHost& host, GroupSet groups, bool confirmed);
// After PrepareCommit() has begun, if the session's own transaction did not commit.
void AbortCommit(CommitHost& host, GroupSet groups);

}  // namespace pgquorum::sharding

#include "base/pure.h"
