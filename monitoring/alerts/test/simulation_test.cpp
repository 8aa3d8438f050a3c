#include "monitoring/alerts/test/simulation.h"

#include <gtest/gtest.h>

#include <cstdlib>

namespace pgquorum::alerts {
namespace {

TEST(AlertSimulation, EveryAlertIsReportedOnceWithItsEnd) {
  const char* wanted = std::getenv("ALERTS_SIM_SEEDS");
  const uint64_t seeds = wanted == nullptr ? 20 : std::strtoull(wanted, nullptr, 10);
  for (uint64_t seed = 1; seed <= seeds; ++seed) {
    EXPECT_EQ(Simulate(seed, Bug::kNone), "") << "seed " << seed;
  }
}

TEST(AlertSimulation, CatchesEachInjectedBug) {
  constexpr uint64_t kSeeds = 100;
  for (const auto& [bug, violation] : {std::pair(Bug::kNoCompareAndSet, "is repeated"),
                                       {Bug::kNoClaimLease, "is repeated"},
                                       {Bug::kNoLocalFile, "the end of an alert"},
                                       {Bug::kNoHandOver, "the end of an alert"},
                                       {Bug::kEveryNodeSends, "quorum is reported too often"},
                                       {Bug::kHeldNotGossiped, "too often"},
                                       {Bug::kNoTakeOver, "archive is not reported"},
                                       {Bug::kNoWithdrawal, "quorum is reported too often"},
                                       {Bug::kPauseNotStored, "Retry-After"},
                                       {Bug::kSameReminder, "is repeated"}}) {
    uint64_t seed = 1;
    while (seed <= kSeeds && Simulate(seed, bug).find(violation) == std::string::npos) {
      ++seed;
    }
    EXPECT_LE(seed, kSeeds) << "bug " << static_cast<int>(bug) << " is not caught";
  }
}

}  // namespace
}  // namespace pgquorum::alerts
