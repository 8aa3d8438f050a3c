#include <gtest/gtest.h>

#include "sharding/bug.h"
#include "sharding/sim/snapshots.h"
#include "sharding/sim/standby_world.h"
#include "sharding/standby_bug.h"

namespace pgquorum::sharding {

TEST(ShardingSim, CatchesEveryDefectOfStandbys) {
  for (int bug = 1; bug < static_cast<int>(StandbyBug::kCount); ++bug) {
    g_standby_bug = static_cast<StandbyBug>(bug);
    bool caught = false;
    for (uint64_t seed = 0; seed < 20'000 && !caught; ++seed) {
      caught = !sim::SimulateStandbys(seed).violation.empty();
    }
    EXPECT_TRUE(caught) << "defect " << bug;
  }
  g_standby_bug = StandbyBug::kNone;
}

TEST(ShardingSim, CatchesEveryDefect) {
  for (int bug = 1; bug < static_cast<int>(Bug::kCount); ++bug) {
    g_injected_bug = static_cast<Bug>(bug);
    const auto simulate =
        g_injected_bug < Bug::kCommitsNotHeld ? sim::Simulate : sim::SimulateSnapshots;
    bool caught = false;
    for (uint64_t seed = 0; seed < 20'000 && !caught; ++seed) {
      caught = !simulate(seed).violation.empty();
    }
    EXPECT_TRUE(caught) << "defect " << bug;
  }
}

}  // namespace pgquorum::sharding
