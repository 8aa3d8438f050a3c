// The simulator must catch each defect of bug.h, by what it breaks.
#include <gtest/gtest.h>

#include "router/bug.h"
#include "router/sim/listen_world.h"
#include "router/sim/world.h"

namespace pgquorum::router::sim {
namespace {

// A defect may show in several ways.
std::string FindViolation(Bug bug, Faults faults, const char* symptom) {
  g_injected_bug = bug;
  std::string violation;
  for (uint64_t seed = 0;
       seed < 100 && (violation.empty() || violation.find(symptom) == violation.npos); ++seed) {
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
      {Bug::kMarkerSuffices, Faults::kCrashes, "exists 0 times after ok"},
      {Bug::kBackendNotEnded, Faults::kCrashes, "exists 1 times after 40001"},
      {Bug::kGapIgnored, Faults::kEverything, "exists 1 times after 40001"},
      {Bug::kLossIgnored, Faults::kEverything, "exists 1 times after 40001"},
      {Bug::kEscapeIgnored, Faults::kEverything, "exists 1 times after 40001"},
      {Bug::kEscapeIgnored, Faults::kEverything, "exists 2 times"},
      {Bug::kWarningIgnored, Faults::kEverything, "exists 1 times after 40001"},
      {Bug::kOldServerTrusted, Faults::kEverything, "exists 1 times after 40001"},
      {Bug::kPartialCompleted, Faults::kEverything, "got the replies"},
      {Bug::kLockReplayed, Faults::kCrashes, "lock was replayed"},
      {Bug::kSessionChangeIgnored, Faults::kEverything, "another client's settings"},
  };
  for (const auto& [bug, faults, symptom] : cases) {
    const std::string violation = FindViolation(bug, faults, symptom);
    EXPECT_NE(violation.find(symptom), std::string::npos) << symptom << ", but: " << violation;
  }
  EXPECT_EQ(FindViolation(Bug::kNone, Faults::kEverything, ""), "");
}

TEST(RouterSimBugs, EachMissedNotificationIsCaught) {
  for (const Bug bug :
       {Bug::kSealAssumed, Bug::kRevocationIgnored, Bug::kUsedQueueIgnored, Bug::kEpochSkipped}) {
    g_injected_bug = bug;
    std::string violation;
    for (uint64_t seed = 0; seed < 3000 && violation.empty(); ++seed) {
      violation = RunListenWorld(seed, true).violation;
    }
    EXPECT_NE(violation, "") << static_cast<int>(bug);
  }
}

}  // namespace
}  // namespace pgquorum::router::sim
