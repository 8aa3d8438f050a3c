#include <gtest/gtest.h>

#include "cluster/failover/pair_sim/world.h"

namespace pgquorum::failover::pair_sim {
namespace {

TEST(PairSimulator, KeepsItsPromisesInEverySituation) {
  Coverage coverage;
  for (uint64_t seed = 1; seed <= 200; ++seed) {
    ASSERT_EQ(World(seed, {}, coverage, false).Run(), "") << "seed " << seed;
  }
  EXPECT_EQ(coverage.Missing(), "");
}

}  // namespace
}  // namespace pgquorum::failover::pair_sim
