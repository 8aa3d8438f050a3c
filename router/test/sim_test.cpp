#include <gtest/gtest.h>

#include "router/sim/listen_world.h"
#include "router/sim/world.h"

namespace pgquorum::router::sim {
namespace {

TEST(RouterSim, ClientsAreToldTheTruthThroughCrashes) {
  std::map<std::string, int> outcomes;
  for (uint64_t seed = 0; seed < 100; ++seed) {
    World world(seed, seed % 2 == 0 ? Faults::kCrashes : Faults::kEverything);
    ASSERT_EQ(world.Run(), "") << "seed " << seed;
    outcomes.insert(world.outcomes().begin(), world.outcomes().end());
  }
  for (const char* outcome : {"ok", "40001", "08007"}) {
    EXPECT_TRUE(outcomes.contains(outcome)) << outcome;
  }
}

// A node freezes, restarts and is the primary again before the router has seen another one.
TEST(RouterSim, BackendsOfAnEarlierBootAreGivenUp) {
  EXPECT_EQ(World(6781, Faults::kCrashes).Run(), "");
}

TEST(RouterSim, SwitchoversShowNoError) {
  for (uint64_t seed = 0; seed < 50; ++seed) {
    ASSERT_EQ(World(seed, Faults::kSwitchovers).Run(), "") << "seed " << seed;
  }
}

TEST(RouterSim, AListenerGetsEveryNotificationOrIsTold) {
  for (uint64_t seed = 0; seed < 200; ++seed) {
    EXPECT_EQ(RunListenWorld(seed, true).violation, "") << seed;
    const ListenResult calm = RunListenWorld(seed, false);
    EXPECT_EQ(calm.violation, "") << seed;
    EXPECT_EQ(calm.lost_clients, 0) << seed;
    EXPECT_GT(calm.switchovers, 0) << seed;
  }
}

TEST(RouterSim, TheOldestOfTooManyLoginsIsClosed) {
  World world(1, Faults::kSwitchovers);
  const std::shared_ptr<Pipe> oldest = world.Connect();
  const std::shared_ptr<Pipe> second = world.Connect();
  for (std::size_t i = 1; i < kMaxPendingLogins; ++i) {
    world.Connect();
  }
  EXPECT_EQ(ErrorField(oldest->from_router.substr(kHeaderBytes), 'C'), "53300");
  EXPECT_FALSE(second->router_closed);
}

}  // namespace
}  // namespace pgquorum::router::sim
