#include "backup/archive/lag_tracker.h"

#include <gtest/gtest.h>

namespace pgquorum::archive {
namespace {

TEST(LagTracker, CountsFromTheFirstCommitOfTheOldestMissingSegment) {
  LagTracker tracker(100);
  tracker.Committed(Lsn(150), 10);
  tracker.Committed(Lsn(200), 20);
  tracker.Committed(Lsn(201), 30);
  tracker.Archived(Lsn(100));
  EXPECT_EQ(tracker.Lag(50), 40);
  tracker.Archived(Lsn(200));
  EXPECT_EQ(tracker.Lag(50), 20);
  tracker.Archived(Lsn(300));
  tracker.Committed(Lsn(201), 60);
  EXPECT_EQ(tracker.Lag(900), 0);
}

TEST(LagTracker, OverstatesBeyondItsBound) {
  LagTracker tracker(1);
  for (failover::TimeNs time = 1; time <= 5000; ++time) {
    tracker.Committed(Lsn(static_cast<uint64_t>(time)), time);
  }
  tracker.Archived(Lsn(4999));
  EXPECT_EQ(tracker.Lag(5000), 5000 - 4096);
}

}  // namespace
}  // namespace pgquorum::archive
