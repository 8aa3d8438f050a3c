// The simulator must catch each defect of bug.h, by what it breaks.
#include <gtest/gtest.h>

#include "router/bug.h"
#include "router/sim/world.h"

namespace pgquorum::router::sim {
namespace {

std::string FirstViolation(Bug bug, Faults faults) {
  g_injected_bug = bug;
  std::string violation;
  for (uint64_t seed = 0; seed < 100 && violation.empty(); ++seed) {
    violation = World(seed, faults).Run();
  }
  return violation;
}

TEST(RouterSimBugs, EachIsCaught) {
  const std::tuple<Bug, Faults, const char*> cases[] = {
      {Bug::kDoubtIgnored, Faults::kCrashes, "got no answer"},
      {Bug::kSettingsKept, Faults::kSwitchovers, "another client's settings"},
      {Bug::kPositionIgnored, Faults::kSwitchovers, "did not read its own write"},
      {Bug::kLossNotTold, Faults::kCrashes, "exists 0 times after ok"},
      {Bug::kPauseIgnored, Faults::kSwitchovers, "in a switchover"},
      {Bug::kWriteAttempted, Faults::kCrashes, "exists 2 times"},
  };
  for (const auto& [bug, faults, symptom] : cases) {
    const std::string violation = FirstViolation(bug, faults);
    EXPECT_NE(violation.find(symptom), std::string::npos) << symptom << ", but: " << violation;
  }
  EXPECT_EQ(FirstViolation(Bug::kNone, Faults::kCrashes), "");
}

}  // namespace
}  // namespace pgquorum::router::sim
