#include "sharding/commit.h"

#include "sharding/bug.h"

#include "base/pure.h"

namespace pgquorum::sharding {

bool PrepareCommit(CommitHost& host, GroupSet groups) {
  host.SetRunning(true);
  if (!host.Prepare(groups)) {
    return false;
  }
  host.InsertDecision(groups);
  host.SetCommitLock(!PGQUORUM_SHARDING_BUG(kNoCommitLock));
  return true;
}

GroupSet FinishCommit(CommitHost& host, GroupSet groups, bool confirmed) {
  const GroupSet open =
      confirmed || PGQUORUM_SHARDING_BUG(kQuorumIgnored) ? host.EndBranches(groups, true) : groups;
  // First, so that the round which sees the doubt does not skip the branch.
  host.SetRunning(PGQUORUM_SHARDING_BUG(kDoubtMarkedEarly));
  host.MarkInDoubt(PGQUORUM_SHARDING_BUG(kDoubtNotMarked) ? GroupSet() : open);
  host.SetCommitLock(false);
  return open;
}

void AbortCommit(CommitHost& host, GroupSet groups) {
  host.SetCommitLock(false);
  host.EndBranches(groups, false);
  host.SetRunning(false);
}

}  // namespace pgquorum::sharding
