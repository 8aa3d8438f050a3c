#include "backup/archive/test/simulation.h"

#include <gtest/gtest.h>

#include <cstdlib>

namespace pgquorum::archive {
namespace {

constexpr uint64_t kSeeds = 200;

TEST(ArchiveSimulation, TheArchiveGetsExactlyTheSurvivingHistory) {
  const char* wanted = std::getenv("ARCHIVE_SIM_SEEDS");
  const uint64_t seeds = wanted == nullptr ? kSeeds : std::strtoull(wanted, nullptr, 10);
  for (uint64_t seed = 1; seed <= seeds; ++seed) {
    ASSERT_EQ(Simulate(seed, Bug::kNone), "") << "seed " << seed;
  }
}

TEST(ArchiveSimulation, CatchesEachInjectedBug) {
  for (const auto& [bug, violation] : {std::pair(Bug::kNoQuorum, "not of the surviving history"),
                                       {Bug::kNoHold, "no node was cloned"},
                                       {Bug::kSilentPeerIgnored, "a member can serve"},
                                       {Bug::kFailureIgnored, "is missing"},
                                       {Bug::kNoFallBack, "is missing"},
                                       {Bug::kNoEmptyHistory, "history is missing"},
                                       {Bug::kOnlyReadyFiles, "is missing"},
                                       {Bug::kStandbyClusterHoldsNothing, "no node was cloned"},
                                       {Bug::kOlderTimelineServed, "replays abandoned WAL"},
                                       {Bug::kBackupCountsAtOnce, "a restore lacks"}}) {
    uint64_t seed = 1;
    while (seed <= kSeeds && Simulate(seed, bug).find(violation) == std::string::npos) {
      ++seed;
    }
    EXPECT_LE(seed, kSeeds) << "bug " << static_cast<int>(bug) << " is not caught";
  }
}

}  // namespace
}  // namespace pgquorum::archive
