#include "monitoring/http/probes.h"

#include <functional>

#include <gtest/gtest.h>

#include "monitoring/http/test/fixture.h"

namespace pgquorum::http::test {
namespace {

using Probes = std::set<Probe>;

Probes Passing(const Node& node) {
  Probes passing;
  for (const Probe probe :
       {Probe::kPrimary, Probe::kStandbyLeader, Probe::kReplica, Probe::kReadOnly, Probe::kSync,
        Probe::kReadOnlySync, Probe::kAsync, Probe::kHealth, Probe::kReadiness}) {
    if (WhyNot(probe, node).empty()) {
      passing.insert(probe);
    }
  }
  return passing;
}

bool Passes(Probe probe, const Node& node, const Parameters& parameters) {
  return WhyNot(probe, node, ParseFilter(parameters).value()).empty();
}

TEST(Probes, EachRolePassesItsOwn) {
  using enum Probe;
  EXPECT_EQ(Passing(Primary()), (Probes{kPrimary, kReadOnly, kReadOnlySync, kHealth, kReadiness}));
  EXPECT_EQ(Passing(Standby()),
            (Probes{kReplica, kReadOnly, kSync, kReadOnlySync, kHealth, kReadiness}));
  EXPECT_EQ(Passing(NodeOfThree("three")),
            (Probes{kReplica, kReadOnly, kAsync, kHealth, kReadiness}));
  Node witness = NodeOfThree("three");
  witness.witness = true;
  witness.streaming = witness.admits_clients = false;
  EXPECT_EQ(Passing(witness), (Probes{kHealth, kReadiness}));
}

TEST(Probes, ANodeThatRefusesClientsIsInNoPool) {
  const std::function<void(Node&)> faults[] = {
      [](Node& n) { n.running = false; },        [](Node& n) { n.stopping = true; },
      [](Node& n) { n.worker_alive = false; },   [](Node& n) { n.listener_failed = true; },
      [](Node& n) { n.fenced = true; },          [](Node& n) { n.drained = true; },
      [](Node& n) { n.admits_clients = false; }, [](Node& n) { n.closed_reason = "no state"; },
  };
  for (const auto& fault : faults) {
    for (Node node : {Primary(), Standby()}) {
      fault(node);
      EXPECT_EQ(Passing(node), Probes{});
      EXPECT_NE(JudgeNode(node).status, "healthy");
      EXPECT_EQ(WhyNot(Probe::kLiveness, node), "") << "a restart would not help";
    }
  }
}

TEST(Probes, ThePrimaryFollowsTheGateAndNotTheLastReport) {
  Node node = Primary();
  node.gate_open = false;
  EXPECT_EQ(Passing(node), Probes{});
}

TEST(Probes, OnlyAHangingWorkerFailsLiveness) {
  Node node = Standby();
  node.worker_hangs = true;
  EXPECT_NE(WhyNot(Probe::kLiveness, node), "");
}

TEST(Probes, AStandbyThatServesNoReadsIsStillHealthy) {
  const Probes healthy = {Probe::kHealth, Probe::kReadiness};
  Node node = Standby();
  node.refuses_follower_reads = true;
  EXPECT_EQ(Passing(node), healthy);
  node = Standby();
  node.members[1].tags["noloadbalance"] = "true";
  EXPECT_EQ(Passing(node), healthy);
  node.members[1].tags["noloadbalance"] = "false";
  EXPECT_EQ(Passing(node), Passing(Standby()));
  node.members[1].has_details = false;
  EXPECT_EQ(Passing(node), healthy);
}

TEST(Probes, TagsSelectAllButThePrimaryPaths) {
  Node standby = Standby();
  standby.members[1].tags = {{"dc", "east"}, {"disk", "ssd"}};
  EXPECT_TRUE(Passes(Probe::kReplica, standby, {{"tag_dc", "east"}, {"tag_disk", "ssd"}}));
  EXPECT_FALSE(Passes(Probe::kReplica, standby, {{"tag_dc", "east"}, {"tag_disk", "hdd"}}));
  EXPECT_FALSE(Passes(Probe::kHealth, standby, {{"tag_rack", ""}}));
  EXPECT_FALSE(Passes(Probe::kReadOnly, Primary(), {{"tag_dc", "east"}}));
  EXPECT_TRUE(Passes(Probe::kPrimary, Primary(), {{"tag_dc", "east"}}));
}

TEST(Probes, TheNameOfATagHasNoCaseButItsValueHas) {
  Node standby = Standby();
  standby.members[1].tags = {{"dc", "East"}};
  EXPECT_TRUE(Passes(Probe::kReplica, standby, {{"tag_DC", "East"}}));
  EXPECT_FALSE(Passes(Probe::kReplica, standby, {{"tag_DC", "east"}}));
  EXPECT_FALSE(Passes(Probe::kReplica, standby, {{"tag_DC", "East"}, {"tag_dc", "West"}}));
}

TEST(Probes, TheStandbyLeaderIsTheFirstWorkingVoterThatFollowsThePartner) {
  Node node = InStandbyCluster("two");
  EXPECT_FALSE(Passes(Probe::kStandbyLeader, node, {}));
  node.members[0].health = Health::kDrained;
  EXPECT_TRUE(Passes(Probe::kStandbyLeader, node, {}));
  EXPECT_TRUE(Passes(Probe::kReplica, node, {}));
  EXPECT_FALSE(Passes(Probe::kPrimary, node, {}));
  node.members[1].role = Role::kObserver;
  EXPECT_FALSE(Passes(Probe::kStandbyLeader, node, {}));
  node.members[2].follows_partner = false;
  EXPECT_EQ(node.StandbyLeader(), nullptr);
}

TEST(Probes, LagIsTheReplayDistanceToThePrimary) {
  Node node = Standby();
  node.replay_lsn -= 2 << 20;
  EXPECT_TRUE(Passes(Probe::kReplica, node, {}));
  EXPECT_TRUE(Passes(Probe::kReplica, node, {{"lag", "2MB"}}));
  EXPECT_FALSE(Passes(Probe::kReplica, node, {{"lag", "2097151"}}));
  EXPECT_FALSE(Passes(Probe::kReadiness, node, {}));
  EXPECT_TRUE(Passes(Probe::kReadiness, node, {{"mode", "write"}}));
  node.upstream_lsn = kWalEnd + 1;
  EXPECT_FALSE(Passes(Probe::kReplica, node, {{"lag", "2MB"}}));
}

TEST(Probes, ACutOffStandbyDoesNotClaimASmallLag) {
  Node node = Standby();
  node.members[0].health = Health::kUnknown;
  EXPECT_TRUE(Passes(Probe::kReplica, node, {}));
  EXPECT_FALSE(Passes(Probe::kReplica, node, {{"lag", "1TB"}}));
  node.primary = "";
  node.has_quorum = false;
  EXPECT_FALSE(Passes(Probe::kReplica, node, {{"lag", "1TB"}}));
  EXPECT_EQ(JudgeNode(node).status, "degraded");
}

TEST(Probes, StandbysStayInTheirPoolThroughAFailover) {
  Node node = Standby();
  node.streaming = false;
  node.members[0].health = Health::kFailed;
  EXPECT_TRUE(Passes(Probe::kReplica, node, {{"lag", "0"}}));
  node.primary = "";
  EXPECT_TRUE(Passes(Probe::kReplica, node, {{"lag", "0"}}));
  EXPECT_FALSE(Passes(Probe::kReplica, node, {{"replication_state", "streaming"}}));
}

TEST(Filter, ReadsSizes) {
  for (const auto& [text, size] : std::map<std::string, uint64_t>{
           {"0", 0}, {"7B", 7}, {"16kB", 16384}, {"1.5 MB", 3 << 19}, {"1GB", 1 << 30}}) {
    EXPECT_EQ(ParseFilter({{"lag", text}}).value().max_lag_bytes, size) << text;
  }
}

TEST(Filter, RefusesBadValues) {
  for (const char* text : {"", "MB", "-1", "1x", "nan", "inf", "1e3", "99999999TB", "1MB "}) {
    EXPECT_EQ(ParseFilter({{"lag", text}}).status().sqlstate(), "22023") << text;
  }
  EXPECT_FALSE(ParseFilter({{"mode", "flush"}}).ok());
  EXPECT_FALSE(ParseFilter({{"replication_state", "dreaming"}}).ok());
}

}  // namespace
}  // namespace pgquorum::http::test
