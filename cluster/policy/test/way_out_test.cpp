#include "cluster/policy/way_out.h"

#include <gtest/gtest.h>

#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/fence_records.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/test/coordinator_fixture.h"

namespace pgquorum::consensus {
namespace {

using namespace failover;
using Lines = std::vector<std::string>;

struct Stranded : Bench {
  Stranded() {
    for (auto& [node, view] : peers) {
      view.report->whole = true;
    }
  }
  void Put(const char* space, const std::string& key, const std::string& value) {
    ASSERT_TRUE(log.Apply(PutRecord{space, key, value, std::nullopt, std::nullopt}).status.ok());
  }
  void Set(const std::string& name, const std::string& value) {
    SetSetting set;
    set.key = "pgquorum." + name;
    set.value = value;
    ASSERT_TRUE(log.Apply(set).status.ok()) << name;
  }
  std::vector<WayOutStep> Way(bool has_quorum = true, std::string_view waiting_for = "") const {
    return FindWayOut(WithoutRaft(log.state, peers, now), has_quorum, waiting_for);
  }
  Lines Commands() const {
    Lines commands;
    for (const WayOutStep& step : Way()) {
      commands.push_back(step.command);
    }
    return commands;
  }
  bool FailsOver() {
    Step();
    return Proposed<Revoke>() != nullptr;
  }
};

constexpr char kStartCommand[] = "pgquorum node start --data DIR";

TEST(WayOut, NoneWhileAPrimaryServes) {
  Stranded b;
  b.Set("automatic_failover", "off");
  b.Kill(kC);
  EXPECT_TRUE(b.Way().empty());
}

TEST(WayOut, AMinorityCanOnlyWaitForTheOthers) {
  Stranded b;
  b.Set("automatic_failover", "off");
  b.Kill(kA);
  b.Kill(kC);
  const std::vector<WayOutStep> way = b.Way(/*has_quorum=*/false);
  ASSERT_EQ(way.size(), 2U);
  EXPECT_TRUE(way[1].problem.starts_with("node3 does not answer"));
  EXPECT_EQ(way[1].command, kStartCommand);
}

TEST(WayOut, TooFewRecruitsNeedTheNodesThatAreDown) {
  Stranded b;
  b.Kill(kA);
  b.peers[kC].report->whole = false;
  EXPECT_EQ(b.Commands(), (Lines{kStartCommand, ""}));
  EXPECT_NE(b.Way()[0].problem.find("may have commits"), std::string::npos);
  EXPECT_TRUE(b.Way()[1].problem.starts_with("node3 has a data directory"));
}

TEST(WayOut, ARevertedPrimaryIsReplacedWithFewerCopies) {
  Stranded b;
  b.Set("minimum_acks", "2");
  NodeReport& reverted = *b.peers[kA].report;
  reverted.pg = PgState::kStandby;
  reverted.boot = BootId(99);
  reverted.whole = false;
  reverted.repair = Repair::kNeedsReclone;
  EXPECT_FALSE(b.FailsOver());
  EXPECT_EQ(b.Commands(), Lines{"pgquorum config set minimum_acks 1"});
  b.Set("minimum_acks", "1");
  EXPECT_TRUE(b.FailsOver());
}

TEST(WayOut, EveryObstacleIsNamedAndTheCoordinatorGoesOnWithoutThem) {
  Stranded b;
  b.Set("automatic_failover", "off");
  b.Put(kTagSpace, NodeKey(kB, "nofailover"), "true");
  b.Put(kTagSpace, NodeKey(kC, "nofailover"), "true");
  b.Put(kDrainSpace, NodeKey(kC), "x");
  b.peers[kC].report->receive_lsn = Lsn(600);
  b.Kill(kA);
  EXPECT_EQ(b.Commands(), (Lines{"pgquorum cluster resume", "pgquorum node undrain node3",
                                 "pgquorum node untag node3 nofailover"}));
  b.Set("automatic_failover", "on");
  b.Put(kDrainSpace, NodeKey(kC), "");
  EXPECT_FALSE(b.FailsOver());
  b.Put(kTagSpace, NodeKey(kC, "nofailover"), "");
  EXPECT_TRUE(b.FailsOver());
}

TEST(WayOut, AFencedStandbyIsNeededToAcknowledge) {
  Stranded b;
  b.log.Apply(PutFence(b.log.state, kC, Fence()));
  b.Kill(kA);
  EXPECT_FALSE(b.FailsOver());
  EXPECT_EQ(b.Commands(), (Lines{"pgquorum node unfence node3", kStartCommand}));
  b.log.Apply(PutFence(b.log.state, kC, std::nullopt));
  EXPECT_TRUE(b.FailsOver());
}

TEST(WayOut, AFailedFenceIsConfirmedByHand) {
  Stranded b;
  b.Set("fencing_method", "power_management");
  b.Kill(kA);
  b.log.RevokeIt();
  Fence fence;
  fence.power = fence.failed = true;
  fence.error = "no route";
  b.log.Apply(PutFence(b.log.state, kA, fence));
  EXPECT_EQ(b.Commands(), Lines{"pgquorum node confirm-fence node1"});
}

TEST(WayOut, AFullDiskIsNamed) {
  Stranded b;
  b.peers[kA].report->wal_writable = false;
  EXPECT_TRUE(b.Way().empty()) << "it is still the primary";
  b.peers[kA].report->gate_open = false;
  ASSERT_EQ(b.Way().size(), 1U);
  EXPECT_EQ(b.Way()[0].problem, "node1 cannot write its WAL");
}

TEST(WayOut, NoAsynchronousFailoverIsProposed) {
  Stranded b;
  b.Set("automatic_failover", "off");
  b.Set("replication_mode", "async");
  ChangeRule change{b.log.epoch(), b.log.state.rule().version, {kA, kB, kC}, 0, {kB, kC}, 1, false};
  ASSERT_TRUE(b.log.Apply(change).status.ok());
  ASSERT_TRUE(b.log.state.rule().async);
  b.peers[kA].report->wal_writable = b.peers[kA].report->gate_open = false;
  EXPECT_EQ(b.Commands(), Lines{""});
  b.Kill(kA);
  EXPECT_EQ(b.Commands(), Lines{kStartCommand});
}

TEST(WayOut, ATakeoverThatLosesCommitsIsHeldFirst) {
  Stranded b;
  b.Set("ha_mode", "multi_region");
  b.Set("region_failover", "automatic");
  b.Kill(kA);
  b.peers[kC].report->whole = false;
  EXPECT_EQ(b.Commands().front(), "pgquorum cluster pause");
  b.Set("automatic_failover", "off");
  EXPECT_EQ(b.Commands().front(), kStartCommand);
}

TEST(WayOut, OneRegionGoesOnAloneOnlyIfItHasEveryCommit) {
  Stranded b;
  b.Set("ha_mode", "multi_region");
  b.Put(kRegionSpace, "west", "node1");
  b.Put(kRegionSpace, "east", "node2,node3");
  b.Set("inter_region_replication", "sync");
  b.Kill(kA);
  EXPECT_EQ(b.Commands(), Lines{"pgquorum config set inter_region_replication async"});
  b.peers[kC].report->whole = false;
  EXPECT_EQ(b.Commands(), (Lines{kStartCommand, ""}));
}

TEST(WayOut, AStateThatIsNotListedGetsTheSafeAdvice) {
  Stranded b;
  b.Kill(kA);
  b.log.RevokeIt();
  const std::vector<WayOutStep> way = b.Way(true, "something new");
  ASSERT_EQ(way.size(), 2U);
  EXPECT_EQ(way[0].command, kStartCommand);
  EXPECT_EQ(way[1].problem, "the Raft leader reports: something new");
}

}  // namespace
}  // namespace pgquorum::consensus
