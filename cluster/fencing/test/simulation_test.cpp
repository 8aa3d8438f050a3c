#include "cluster/fencing/test/simulation.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <utility>

namespace pgquorum::fencing::sim {
namespace {

uint64_t Seeds() {
  const char* seeds = std::getenv("PGQUORUM_SEEDS");  // NOLINT(concurrency-mt-unsafe)
  return seeds == nullptr ? 40 : std::strtoull(seeds, nullptr, 10);
}

TEST(FencingSimulation, KeepsItsPromises) {
  std::map<std::string, int> happened;
  for (uint64_t seed = 1; seed <= Seeds(); ++seed) {
    const Outcome outcome = sim::Run(seed, Bug::kNone);
    ASSERT_EQ(outcome.violation, "") << "seed " << seed;
    for (const auto& [what, count] : outcome.happened) {
      happened[what] += count;
    }
  }
  for (const char* what : {"promotion", "promotion refused", "switchover", "reset", "powered off",
                           "failed", "hand over", "shutdown", "lifted"}) {
    EXPECT_GT(happened[what], 0) << what;
  }
}

TEST(FencingSimulation, CatchesEveryBug) {
  for (const auto& [bug, violation] :
       {std::pair(Bug::kNoWaitForOldPrimary, "two primaries"),
        std::pair(Bug::kStatusNotAsked, "two primaries"),
        std::pair(Bug::kCallOutlivesFence, "powered off without a fence"),
        std::pair(Bug::kFencedPrimaryStays, "a fenced primary serves"),
        std::pair(Bug::kFeedWithoutLease, "two primaries"),
        std::pair(Bug::kPromoteUnarmed, "promoted unarmed"),
        std::pair(Bug::kNoDemotion, "a working machine was reset"),
        std::pair(Bug::kShutdownNotAnnounced, "powered off after a clean shutdown"),
        std::pair(Bug::kUnseenIsFailure, "powered off after a clean shutdown")}) {
    bool caught = false;
    for (uint64_t seed = 1; seed <= 5000 && !caught; ++seed) {
      caught = sim::Run(seed, bug).violation == violation;
    }
    EXPECT_TRUE(caught) << "bug " << static_cast<int>(bug);
  }
}

}  // namespace
}  // namespace pgquorum::fencing::sim
