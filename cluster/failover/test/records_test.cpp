#include "cluster/failover/records.h"

#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "cluster/failover/feature_level.h"
#include "cluster/failover/test/fixture.h"

namespace pgquorum::failover {
namespace {

PutRecord PutWeight(std::string value, std::optional<uint64_t> expected = std::nullopt) {
  return {"weight", "node1", std::move(value), expected, std::nullopt};
}

TEST(Records, AreComparedAndSet) {
  Log log;
  log.Create();
  EXPECT_EQ(log.Sqlstate(PutWeight("1", 5)), "40001");
  EXPECT_EQ(log.Sqlstate(PutWeight("1", 0)), "");
  const uint64_t version = log.state.applied_index();
  EXPECT_EQ(log.Sqlstate(PutWeight("2", 0)), "40001");
  EXPECT_EQ(*log.state.records().Find("weight", "node1"), (Record{"1", version}));
  EXPECT_EQ(log.Sqlstate(PutWeight("2", version)), "");
  EXPECT_EQ(log.Sqlstate(PutWeight("", version)), "40001");
  EXPECT_EQ(log.Sqlstate(PutWeight("3")), "");
  EXPECT_EQ(log.state.records().InSpace("weight").at("node1").value, "3");
  EXPECT_EQ(log.Sqlstate(PutWeight("")), "");
  EXPECT_TRUE(log.state.records().empty());
}

TEST(Records, OfTwoWritesThatReadTheSameSpaceOneIsRefused) {
  Log log;
  log.Create();
  PutRecord first = PutWeight("1");
  first.space_version = log.state.applied_index();
  PutRecord second = first;
  second.key = "node2";
  EXPECT_EQ(log.Sqlstate(PutRecord{"other", "node1", "1", {}, {}}), "");
  EXPECT_EQ(log.Sqlstate(first), "");
  EXPECT_EQ(log.Sqlstate(second), "40001");
  second.space_version = log.state.applied_index();
  EXPECT_EQ(log.Sqlstate(second), "");
}

TEST(Records, AWriteOfAnOldEpochIsRefused) {
  Log log;
  log.Create();
  PutRecord put = PutWeight("1");
  put.epoch = log.state.highest_epoch();
  EXPECT_EQ(log.Sqlstate(put), "");
  ASSERT_EQ(log.Sqlstate(Revoke{*put.epoch, Reason::kStepDown, RequestId(), 1, 2, false}), "");
  EXPECT_EQ(log.Sqlstate(put), "RX101");
}

TEST(Records, AreBounded) {
  RecordStore store;
  PutRecord put = PutWeight(std::string(kMaxTextLength + 1, 'x'));
  EXPECT_EQ(store.Put(put, 1).sqlstate(), "22023");
  put.value = "1";
  for (std::size_t i = 0; i < RecordStore::kMaxRecords; ++i) {
    put.key = std::to_string(i);
    ASSERT_TRUE(store.Put(put, 1).ok());
  }
  EXPECT_TRUE(store.Put(put, 2).ok());
  EXPECT_EQ(store.Put(PutWeight("1"), 3).sqlstate(), "53400");
}

TEST(Records, SurviveASnapshot) {
  Log log;
  log.Create();
  EXPECT_EQ(log.state.Snapshot()[0], 1) << "release 0.1.0 must read a state without records";
  log.Apply(PutWeight("1"));
  const Result<ClusterState> restored = ClusterState::Restore(log.state.Snapshot());
  ASSERT_TRUE(restored.ok());
  EXPECT_TRUE(restored.value() == log.state);
}

TEST(Records, WaitForEveryMemberToBeUpgraded) {
  Log log;
  log.Create();
  PeerViews peers;
  const auto check = [&] { return CheckMembersSupport(PutWeight("1"), log.state, peers); };
  EXPECT_EQ(check().sqlstate(), "55000");
  NodeReport report;
  peers[kA].report = DecodeNodeReport(Encode(report)).value();
  EXPECT_EQ(check().sqlstate(), "55000");
  EXPECT_TRUE(CheckMembersSupport(SetSetting{}, log.state, peers).ok());
  report.feature_level = kFeatureLevel;
  peers[kA].report = DecodeNodeReport(Encode(report)).value();
  EXPECT_TRUE(check().ok());
  log.Apply(PutWeight("1"));
  peers.clear();
  EXPECT_TRUE(check().ok());
}

TEST(FeatureLevel, AMemberIsOlderUntilItReportsOtherwise) {
  Log log;
  log.Create();
  PeerViews peers;
  EXPECT_TRUE(HasDataMemberBelow(kPhysicalSlotsLevel, log.state, peers));
  peers[kA].report.emplace().feature_level = 1;
  EXPECT_TRUE(HasDataMemberBelow(kPhysicalSlotsLevel, log.state, peers));
  peers[kA].report->feature_level = kFeatureLevel;
  EXPECT_FALSE(HasDataMemberBelow(kPhysicalSlotsLevel, log.state, peers));
}

}  // namespace
}  // namespace pgquorum::failover
