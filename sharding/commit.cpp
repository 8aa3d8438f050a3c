#include "sharding/commit.h"

#include <utility>

#include "base/check.h"
#include "sharding/bug.h"

#include "base/pure.h"

namespace pgquorum::sharding {

bool TwoPhaseCommit::Prepare(CommitHost& host, GroupSet groups) {
  PGQUORUM_CHECK(state_ == State::kIdle && !groups.empty());
  state_ = State::kPreparing;
  groups_ = groups;
  host.SetRunning(true);
  if (!host.Prepare(groups)) {
    return false;
  }
  host.InsertDecision(groups);
  host.SetCommitLock(!PGQUORUM_SHARDING_BUG(kNoCommitLock));
  state_ = State::kPrepared;
  return true;
}

// Before the host is called: if it jumps out, the branches are the resolver's.
GroupSet TwoPhaseCommit::BecomeIdle() {
  state_ = State::kIdle;
  return std::exchange(groups_, {});
}

GroupSet TwoPhaseCommit::Finish(CommitHost& host, bool confirmed) {
  PGQUORUM_CHECK(state_ == State::kPrepared);
  const GroupSet groups = BecomeIdle();
  const GroupSet open =
      confirmed || PGQUORUM_SHARDING_BUG(kQuorumIgnored) ? host.EndBranches(groups, true) : groups;
  PGQUORUM_CHECK((open - groups).empty());
  // First, so that the round which sees the doubt does not skip the branch.
  host.SetRunning(PGQUORUM_SHARDING_BUG(kDoubtMarkedEarly));
  host.MarkInDoubt(PGQUORUM_SHARDING_BUG(kDoubtNotMarked) ? GroupSet() : open);
  host.SetCommitLock(false);
  return open;
}

void TwoPhaseCommit::Abort(CommitHost& host) {
  PGQUORUM_CHECK(state_ != State::kIdle);
  const GroupSet groups = BecomeIdle();
  host.SetCommitLock(false);
  host.EndBranches(groups, false);
  host.SetRunning(false);
}

}  // namespace pgquorum::sharding
