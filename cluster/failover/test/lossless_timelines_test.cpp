#include "cluster/failover/lossless_timelines.h"

#include <gtest/gtest.h>

namespace pgquorum::failover {
namespace {

class LosslessTimelinesTest : public testing::Test {
 protected:
  void Change(uint32_t timeline, Reason reason = Reason::kPostmasterGone, bool settles = true) {
    HistoryEntry& entry = history_.emplace_back();
    entry.reason = reason;
    entry.timeline = appointment_.timeline = Timeline(timeline);
    entry.outcome = settles ? RequestOutcome::kDone : RequestOutcome::kFailed;
    appointment_.settled = settles;
    appointment_.wait_for_leases = false;
  }
  uint32_t Since() {
    known_ = ExtendLossless(known_, appointment_, history_);
    return known_.since.value();
  }

  std::deque<HistoryEntry> history_;
  Appointment appointment_;
  LosslessTimelines known_;
};

TEST_F(LosslessTimelinesTest, ReachesBackOverWhatItHasSeen) {
  Change(3);
  EXPECT_EQ(Since(), 0U);
  Change(4, Reason::kPostmasterGone, false);
  EXPECT_EQ(Since(), 0U);
  EXPECT_EQ(known_.judged, Timeline(3));
  Change(5);
  EXPECT_EQ(Since(), 0U);
  Change(6);
  Change(7);
  EXPECT_EQ(Since(), 6U);
}

TEST_F(LosslessTimelinesTest, EndsAtAnAsynchronousFailover) {
  Change(3);
  appointment_.wait_for_leases = true;
  EXPECT_EQ(Since(), 3U);
  Change(4);
  EXPECT_EQ(Since(), 3U);
}

TEST_F(LosslessTimelinesTest, EndsAtAForcedFailoverThatAnotherCompletes) {
  uint32_t timeline = 2;
  for (const Reason reason : {Reason::kForced, Reason::kForceQuorum, Reason::kRegionLost}) {
    Change(++timeline, reason, false);
    Change(++timeline, Reason::kAppointmentStuck);
    EXPECT_EQ(Since(), timeline);
  }
}

}  // namespace
}  // namespace pgquorum::failover
