#include "cluster/policy/probe_policy.h"

#include <gtest/gtest.h>

namespace pgquorum::consensus {
namespace {

TEST(ProbePolicy, AStoppedProcessIsToldFromOthers) {
  EXPECT_TRUE(IsStopped("812 (postgres) T 1 812 812 0 -1 4194560 1"));
  EXPECT_TRUE(IsStopped("812 (postgres) t 1 812 812 0 -1 4194560 1"));
  EXPECT_FALSE(IsStopped("812 (postgres) S 1 812 812 0 -1 4194560 1"));
  EXPECT_FALSE(IsStopped("812 (a) T) S 1 812 812 0 -1 4194560 1"));
  EXPECT_FALSE(IsStopped("812 (postgres)"));
  EXPECT_FALSE(IsStopped(""));
}

TEST(ProbePolicy, DoubtIsFollowedUpSoon) {
  EXPECT_EQ(ProbeInterval(true, false), kCalmProbeInterval);
  EXPECT_LT(ProbeInterval(true, true), kCalmProbeInterval);
  EXPECT_LT(ProbeInterval(false, false), kCalmProbeInterval);
}

}  // namespace
}  // namespace pgquorum::consensus
