#include <gtest/gtest.h>

#include "base/sim/injected.h"
#include "cachefusion/service/sim/world.h"
#include "cachefusion/service/test/thread_scheduler.h"

namespace pgquorum::fusion::instances_sim {
namespace {

// Sanitizers cannot follow fibers.
#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
TEST(SimulatedInstances, KeepTheirPromises) {
  Coverage coverage;
  for (uint64_t seed = 1; seed <= 100; ++seed) {
    ASSERT_EQ(World(seed, {}, coverage, false).Run(), "") << "seed " << seed;
  }
  EXPECT_EQ(coverage.Missing(), "");
}

TEST(SimulatedInstances, RepeatASeed) {
  EXPECT_TRUE((pgquorum::sim::Repeats<World, Coverage, WorldBugs>(7)));
}
#endif

TEST(SimulatedInstances, KeepNoImageOfARemovedSegment) {
  const auto scheduler = std::make_unique<ThreadScheduler>();
  Coverage coverage;
  Cluster cluster(*scheduler, 1, coverage);
  Counters counters(cluster, 0x500004001, 1);
  {
    Life life(cluster);
    life.Promote();
    life.Repeat([&](Process& process) {
      for (int i = 0; i < 20; ++i) {
        EXPECT_TRUE(counters.Step(process).ok());
      }
      EXPECT_TRUE(process.storage.Checkpoint(1).ok() && counters.Remove(process).ok());
      life.Kill();
      return Status::Ok();
    });
    while (!life.killed()) {
      scheduler->Pause(1000);
    }
  }
  DoubleWrite area(cluster.fs, JoinPath(kDirectory, DoubleWriteName(InstanceId(1))));
  EXPECT_TRUE(area.VisitImages([](const std::vector<PageImage>& images) {
                    EXPECT_TRUE(images.empty());
                    return Status::Ok();
                  })
                  .ok());
}

TEST(SimulatedInstances, KeepTheirPromisesAsThreads) {
  Coverage coverage;
  for (uint64_t seed = 1; seed <= 10; ++seed) {
    ASSERT_EQ(World(seed, {}, coverage, false, std::make_unique<ThreadScheduler>()).Run(), "");
  }
}

}  // namespace
}  // namespace pgquorum::fusion::instances_sim
