#include <gtest/gtest.h>

#include "base/sim/injected.h"
#include "cachefusion/table_lock_sim/world.h"

#include "base/pure.h"

namespace pgquorum::fusion::table_lock_sim {
namespace {

constexpr uint64_t kSeeds = 1000;

TEST(TableLockSim, KeepsItsPromises) {
  Coverage coverage;
  for (uint64_t seed = 1; seed <= kSeeds; ++seed) {
    ASSERT_EQ(World(seed, {}, coverage, false).Run(), "") << "seed " << seed;
  }
  EXPECT_EQ(coverage.Missing(), "");
  EXPECT_TRUE((pgquorum::sim::Repeats<World, Coverage, WorldBugs>(1)));
}

TEST(TableLockSim, CatchesEachInjectedBug) {
  for (const std::string& bug : BugNames()) {
    SCOPED_TRACE(bug);
    pgquorum::sim::ExpectCaught<World, Coverage>(bug, EnableBug, kSeeds);
  }
}

}  // namespace
}  // namespace pgquorum::fusion::table_lock_sim
