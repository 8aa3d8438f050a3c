#include <gtest/gtest.h>

#include "sharding/branch.h"
#include "sharding/commit.h"
#include "sharding/deadlocks.h"
#include "sharding/sim/snapshots.h"
#include "sharding/sim/standby_world.h"

namespace pgquorum::sharding {

TEST(Branch, NamesKeepTheirFormat) {
  EXPECT_EQ(ParseBranch("pgquorum-shard-ab-10-ffffffffffffffff-3f"),
            (Branch{171, 16, UINT64_MAX, 63}));
  for (const char* name : {"", "pgquorum-shard", "pgquorum-shard-1-2-3", "pgquorum-shard-1-2-3-4'",
                           "pgquorum-shard-01-2-3-4"}) {
    EXPECT_FALSE(ParseBranch(name)) << name;
  }
}

TEST(Deadlocks, TheYoungestRemoteWaiterOfALastingCycleEnds) {
  const Waiter a = {1, 10}, b = {2, 11}, c = {3, 12}, bystander = {4, 13};
  const WaitGraph cycle = {{a, b, true}, {b, c, true}, {c, a, false}, {bystander, a, true}};
  EXPECT_EQ(ChooseVictim(cycle, cycle), b);
  EXPECT_FALSE(ChooseVictim(cycle, {{a, b, true}, {b, c, true}}));
  const WaitGraph others = {{a, b, false}, {b, a, false}, {c, c, true}};
  EXPECT_FALSE(ChooseVictim(others, others));
}

struct RefusingHost final : CommitHost {
  void SetRunning(bool /*running*/) override {}
  void SetCommitLock(bool /*held*/) override {}
  bool Prepare(GroupSet /*groups*/) override { return false; }
  void InsertDecision(GroupSet /*groups*/) override {}
  GroupSet EndBranches(GroupSet groups, bool /*commit*/) override { return groups; }
  void MarkInDoubt(GroupSet /*groups*/) override {}
};

TEST(TwoPhaseCommitDeathTest, WhatIsNotPreparedCanOnlyAbort) {
  RefusingHost host;
  TwoPhaseCommit commit;
  ASSERT_FALSE(commit.Prepare(host, GroupSet::Of(1)));
  EXPECT_DEATH(commit.Finish(host, true), "invariant violated");
  EXPECT_DEATH(commit.Prepare(host, GroupSet::Of(1)), "invariant violated");
  commit.Abort(host);
  EXPECT_EQ(commit.state(), TwoPhaseCommit::State::kIdle);
  EXPECT_DEATH(commit.Abort(host), "invariant violated");
}

TEST(ShardingSim, StandbysUseTheLatestCatalogs) {
  int commits = 0;
  for (uint64_t seed = 0; seed < 300; ++seed) {
    const sim::Outcome outcome = sim::SimulateStandbys(seed);
    ASSERT_EQ(outcome.violation, "") << "seed " << seed;
    commits += outcome.commits;
  }
  EXPECT_GT(commits, 1000);
}

TEST(ShardingSim, CommitsAreAtomic) {
  int busy = 0;
  for (uint64_t seed = 0; seed < 300; ++seed) {
    const sim::Outcome outcome = sim::Simulate(seed);
    ASSERT_EQ(outcome.violation, "") << "seed " << seed;
    busy += outcome.commits > 0 && outcome.reads > 0 && outcome.resolved > 0 ? 1 : 0;
  }
  EXPECT_GT(busy, 250);
}

TEST(ShardingSim, SnapshotsAreOnePointInTime) {
  int reads = 0;
  for (uint64_t seed = 0; seed < 300; ++seed) {
    const sim::Outcome outcome = sim::SimulateSnapshots(seed);
    ASSERT_EQ(outcome.violation, "") << "seed " << seed;
    reads += outcome.reads;
  }
  EXPECT_GT(reads, 3000);
}

}  // namespace pgquorum::sharding
