#include "cluster/policy/health_checks.h"

#include <gtest/gtest.h>

namespace pgquorum::consensus {
namespace {

class HealthChecksTest : public ::testing::Test {
 protected:
  void Check(bool answered, failover::TimeNs takes = 0) {
    now_ += kCalmProbeInterval;
    ASSERT_TRUE(checks_.Due(now_, false));
    checks_.Begin(now_);
    now_ += takes;
    EXPECT_FALSE(checks_.Due(now_, true));
    checks_.End(now_, answered);
  }

  HealthChecks checks_;
  failover::TimeNs now_ = 0;
};

TEST_F(HealthChecksTest, OnlyFailuresInARowCount) {
  for (const bool answered : {false, false, true, false, false}) {
    Check(answered);
    EXPECT_TRUE(checks_.healthy());
  }
  Check(false);
  EXPECT_FALSE(checks_.healthy());
  Check(true);
  EXPECT_TRUE(checks_.healthy());
}

TEST_F(HealthChecksTest, SilenceFailsOneCheckASecond) {
  checks_.SetLimit(5);
  Check(true, 4 * HealthChecks::kCheckTimeout);
  Check(false, 4 * HealthChecks::kCheckTimeout);
  EXPECT_TRUE(checks_.healthy());
  Check(true);
  Check(false, checks_.timeout());
  EXPECT_FALSE(checks_.healthy());
}

TEST_F(HealthChecksTest, AFirstFailureIsFollowedUpSoon) {
  Check(true);
  EXPECT_FALSE(checks_.Due(now_ + kDoubtfulProbeInterval, false));
  Check(false);
  EXPECT_TRUE(checks_.Due(now_ + kDoubtfulProbeInterval, false));
}

}  // namespace
}  // namespace pgquorum::consensus
