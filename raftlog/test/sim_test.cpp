// A fixed sample of simulated worlds over the shipped core; `make sim` runs many more.
#include <gtest/gtest.h>

#include "base/sim/injected.h"
#include "raftlog/sim/coverage.h"
#include "raftlog/sim/world.h"

namespace pgquorum::raft::sim {
namespace {

TEST(Simulation, FixedSeedsAreCleanAndHaveSeenEverything) {
  Coverage coverage;
  uint64_t undecided = 0;
  const uint64_t seeds = pgquorum::sim::kWholeSample ? 2000 : 200;
  for (uint64_t seed = 1; seed <= seeds; ++seed) {
    World world(seed, WorldBugs(), coverage, false);
    std::string failure = world.Run();
    ASSERT_EQ(failure, "") << "raft_sim --seed " << seed << " --trace";
    undecided += world.undecided() ? 1 : 0;
  }
  EXPECT_LE(undecided, 2U) << "histories that the search was too short for";
  if (pgquorum::sim::kWholeSample) {
    EXPECT_EQ(coverage.Missing(), "");
  }
}

// Worlds of long runs that failed once.
TEST(Simulation, SeedsThatFoundSomething) {
  Coverage coverage;
  for (uint64_t seed : {
           2032,   // a node was switched off as removed though a log that was down took it back
           15534,  // the loss of a rename brought a spoiled and released segment back
           5011,   // a damaged block was written again, but into the cache alone
           21083,  // a witness asked for votes in terms that a laggard had ended already
           69659,  // after a lost refusal a later piece of a snapshot was ignored for ever
       }) {
    EXPECT_EQ(World(seed, WorldBugs(), coverage, false).Run(), "") << seed;
  }
}

TEST(Simulation, SameSeedSameRun) {
  for (uint64_t seed : {3, 14, 159}) {
    EXPECT_TRUE((pgquorum::sim::Repeats<World, Coverage, WorldBugs>(seed))) << seed;
  }
}

}  // namespace
}  // namespace pgquorum::raft::sim
