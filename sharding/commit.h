// A session's side of two-phase commit. The decision is a row that commits with the session's own
// transaction, so the caller runs: Prepare(), its own commit, Finish().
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

// One commit at a time. A transition from another state than the one named fails a check.
class TwoPhaseCommit {
 public:
  enum class State : uint8_t {
    kIdle,
    // Running. Any of the groups may have a branch, and there is no decision.
    kPreparing,
    // Running, with the commit lock. Each group has its branch, and the decision is inserted.
    kPrepared,
  };

  State state() const { return state_; }

  // kIdle to kPrepared. It stays in kPreparing if it returns false or the host jumps out.
  bool Prepare(CommitHost& host, GroupSet groups);
  // kPrepared to kIdle, after the session's own transaction has committed. `confirmed`: the
  // coordinator's quorum has the decision. Returns the groups left to the resolver.
  GroupSet Finish(CommitHost& host, bool confirmed);
  // kPreparing or kPrepared to kIdle, if the session's own transaction did not commit.
  void Abort(CommitHost& host);

 private:
  GroupSet BecomeIdle();

  State state_ = State::kIdle;
  GroupSet groups_;  // empty exactly in kIdle
};

}  // namespace pgquorum::sharding

#include "base/pure.h"
