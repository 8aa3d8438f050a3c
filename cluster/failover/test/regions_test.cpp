#include "cluster/failover/regions.h"

#include <gtest/gtest.h>

#include "cluster/failover/recovery_point.h"
#include "cluster/failover/region_change.h"
#include "cluster/failover/setting_change.h"
#include "cluster/failover/test/fixture.h"

namespace pgquorum::failover {
namespace {

class Regions : public testing::Test {
 protected:
  Regions() { log_.Group(); }

  // Both give the SQLSTATE of a refusal, or nothing.
  std::string Set(const std::string& name, const std::string& value) {
    const Result<SettingChange> plan = PlanSettingChange(log_.state, "pgquorum." + name, value);
    return plan.ok() && log_.Apply(plan.value().entry).status.ok() ? "" : plan.status().sqlstate();
  }
  std::string Define(const std::string& region, const std::vector<std::string>& nodes) {
    const Result<PutRecord> put = PlanRegion(log_.state, region, nodes);
    return put.ok() && log_.Apply(put.value()).status.ok() ? "" : put.status().sqlstate();
  }

  Log log_;
};

TEST_F(Regions, SynchronousReplicationNeedsFollowersElsewhere) {
  EXPECT_EQ(Set("inter_region_replication", "sync"), "22023");
  EXPECT_EQ(Set("ha_mode", "MULTI_REGION"), "");
  EXPECT_EQ(Define("west", {"node1", "node2"}), "");
  EXPECT_EQ(Set("inter_region_replication", "sync"), "55000");
  EXPECT_EQ(Define("east", {"node3"}), "");
  EXPECT_EQ(Set("inter_region_replication", "Synchronous"), "");
  EXPECT_EQ(Set("min_quorum_size", "3"), "55000");
  EXPECT_EQ(Define("east", {}), "55000");
  EXPECT_EQ(Define("west", {"node2"}), "55000");
  EXPECT_EQ(Set("ha_mode", ""), "22023");
}

TEST_F(Regions, ATakeoverMustFitIntoTheAcceptableLag) {
  EXPECT_EQ(Set("ha_mode", "multi_region"), "");
  EXPECT_EQ(Set("region_failover", "automatic"), "");
  EXPECT_EQ(Set("max_acceptable_lag", "31s"), "22023");
  EXPECT_EQ(Set("region_failover_timeout", "1min"), "22023");
  EXPECT_EQ(Set("max_lag_tolerance_seconds", "300"), "");
  EXPECT_EQ(Set("region_failover_timeout", "1min"), "");
}

TEST_F(Regions, ConcurrentCallsCannotPutANodeInTwo) {
  const PutRecord late = PlanRegion(log_.state, "east", {"node2"}).value();
  EXPECT_EQ(Define("west", {"node2"}), "");
  EXPECT_EQ(log_.Sqlstate(late), "40001");
  EXPECT_EQ(RegionOf(log_.state, kB), "west");
}

// The lag outgrows the bound of the echoes that are kept.
TEST_F(Regions, ARecoveryPointIsNeverYoungerThanTheLag) {
  const Appointment& appointment = log_.state.appointment();
  PeerViews peers;
  NodeReport& primary = peers[kA].report.emplace();
  NodeReport own;
  primary.boot = appointment.boot;
  primary.history.timeline = own.upstream_timeline = own.receive_timeline = appointment.timeline;
  own.node = kB;
  own.boot = BootId(22);
  RecoveryPointTracker tracker;
  for (TimeNs now = 1; now <= 5000; ++now) {
    primary.history.end = Lsn(static_cast<uint64_t>(now));
    primary.recovery_point.echoes[kB] = own.recovery_point.probe;
    own.receive_lsn = Lsn(static_cast<uint64_t>(now / 2));
    own.recovery_point = tracker.Step(log_.state, peers, own, now);
    ASSERT_GE(RecoveryPointAge(log_.state, own).value_or(now), now / 2);
  }
  EXPECT_LT(own.recovery_point.age, 2600);
  own.boot = BootId(23);
  own.recovery_point = tracker.Step(log_.state, peers, own, 5001);
  EXPECT_FALSE(RecoveryPointAge(log_.state, own));
}

}  // namespace
}  // namespace pgquorum::failover
