// Roles, tags, reservations, the choice of the commit quorum, and of a standby's source.
#include "cluster/failover/topology.h"

#include <gtest/gtest.h>

#include "cluster/failover/commit_quorum.h"
#include "cluster/failover/expected_nodes.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/node_role.h"
#include "cluster/failover/node_tags.h"
#include "cluster/failover/test/agent_bench.h"
#include "cluster/failover/test/coordinator_fixture.h"

namespace pgquorum::failover {
namespace {

using NodeIds = std::vector<NodeId>;

// The SQLSTATE; empty if the tag was set.
std::string TryTag(Log& log, NodeId node, std::string_view name, std::string_view value) {
  const Result<NodeTag> tag = CheckTag(log.state, *log.state.FindMember(node), name, value);
  return tag.ok() ? log.Sqlstate(PutTag(node, tag.value())) : tag.status().sqlstate();
}

// Applies the coordinator's changes of the rule while these nodes answer.
void ConvergeRule(Bench& b, const NodeIds& alive) {
  for (int step = 0; step < 10; ++step) {
    for (const NodeId node : alive) {
      b.Report(node);
    }
    b.Step();
    if (b.Proposed<ChangeRule>() == nullptr) {
      return;
    }
    b.ApplyProposed<ChangeRule>();
  }
  FAIL() << "the rule keeps changing";
}

void DemoteC(Log& log) {
  log.Apply(SetVoting{kC, false});
  log.Apply(ChangeRule{log.epoch(), log.state.rule().version, {kA, kB, kC}, 1, {kB}, 1, false});
  log.Apply(ChangeRule{log.epoch(), log.state.rule().version, {kA, kB}, 1, {kB}, 1, true});
}

TEST(NodeTags, ApplyDelaysNeedAUnitAndFitTheParameter) {
  EXPECT_EQ(ParseApplyDelayMs("0"), 0U);
  EXPECT_EQ(ParseApplyDelayMs("90s"), 90'000U);
  EXPECT_EQ(ParseApplyDelayMs("2 Hours"), 7'200'000U);
  EXPECT_EQ(ParseApplyDelayMs("24d"), 2'073'600'000U);
  for (const char* text : {"", "60", "25d", "-1s", "1.5h", "1 month", "99999999999ms", "1h "}) {
    EXPECT_FALSE(ParseApplyDelayMs(text)) << text;
  }
}

TEST(NodeTags, AreLimitedAndGoWithTheirNode) {
  Log log;
  log.Group();
  DemoteC(log);
  for (std::size_t i = 0; i < kMaxTagsPerNode; ++i) {
    ASSERT_EQ(TryTag(log, kC, "t" + std::to_string(i), "x"), "");
  }
  EXPECT_EQ(TryTag(log, kC, "more", "x"), "54000");
  EXPECT_EQ(TryTag(log, kC, "t0", "y"), "");
  EXPECT_EQ(TryTag(log, kB, "more", "x"), "");
  ASSERT_EQ(log.Sqlstate(ForgetMember{kC}), "");
  EXPECT_EQ(log.state.records().InSpace(kTagSpace).size(), 1U);
}

TEST(NodeTags, ACycleIsRefusedAndOneThatRacedInHasNoEffect) {
  Log log;
  log.Group();
  ASSERT_EQ(TryTag(log, kC, "replicatefrom", "node2"), "");
  EXPECT_EQ(CascadeSource(log.state, kC), kB);
  EXPECT_EQ(TryTag(log, kB, "replicatefrom", "node3"), "22023");
  log.Apply(PutTag(kB, {"replicatefrom", "node3"}));
  EXPECT_FALSE(CascadeSource(log.state, kB));
  EXPECT_FALSE(CascadeSource(log.state, kC));
}

TEST(NodeRoles, ANewObserverLeavesSThenVThenRaftAndPledgesMeanwhile) {
  Bench b;
  ASSERT_EQ(b.log.Sqlstate(SetVoting{kA, false}), "RX002");
  ASSERT_EQ(b.log.Sqlstate(SetVoting{kC, false}), "");
  Log revoked = b.log;
  revoked.RevokeIt();
  EXPECT_TRUE(revoked.state.MustPledge(kC));
  EXPECT_EQ(revoked.Sqlstate(SetVoting{kC, true}), "RX002");

  b.Step();
  EXPECT_TRUE(b.out.raft_changes.empty());
  b.ApplyProposed<ChangeRule>();
  EXPECT_EQ(b.log.state.rule().sync, NodeIds{kB});
  EXPECT_TRUE(b.log.state.rule().IsVoter(kC));
  ConvergeRule(b, {kA, kB, kC});
  EXPECT_EQ(b.log.state.rule().voters, (NodeIds{kA, kB}));
  EXPECT_EQ(b.out.raft_changes, (std::vector<RaftChange>{{RaftChange::Kind::kAddLearner, kC}}));
}

TEST(NodeRoles, AnObserverKeepsAVoteThatTheMajorityNeeds) {
  Bench b;
  DemoteC(b.log);
  b.Kill(kB);
  b.Step();
  EXPECT_TRUE(b.out.raft_changes.empty());
}

TEST(NodeRoles, ChangesThatCostTheQuorumAreRefused) {
  Bench b;
  const auto detail = [&b](NodeId node, NodeRole role) {
    return CheckRoleChange(b.log.state, b.peers, b.now, *b.log.state.FindMember(node), role)
        .detail();
  };
  EXPECT_EQ(detail(kC, NodeRole::kObserver), "");
  b.peers[kB].report->receiver_running = false;
  EXPECT_EQ(detail(kC, NodeRole::kObserver),
            "Commits need 1 streaming followers, and 0 would be left.");
  b.Report(kB);
  b.log.Apply(SetSetting{"pgquorum.minimum_acks", "2"});
  EXPECT_NE(detail(kC, NodeRole::kObserver), "");
  b.log.Apply(SetSetting{"pgquorum.minimum_acks", ""});
  DemoteC(b.log);
  EXPECT_EQ(detail(kC, NodeRole::kFollower), "");
  b.Kill(kC);
  EXPECT_NE(detail(kC, NodeRole::kFollower), "");
}

TEST(CommitQuorum, ThePreferenceNarrowsSAndLeavesVAlone) {
  Bench b;
  b.log.Apply(SetSetting{"pgquorum.preferred_standbys", "node1, NODE3"});
  ConvergeRule(b, {kA, kB, kC});
  EXPECT_EQ(b.log.state.rule().sync, NodeIds{kC});
  EXPECT_EQ(b.log.state.rule().voters, (NodeIds{kA, kB, kC}));
  b.Kill(kC);
  ConvergeRule(b, {kA, kB});
  EXPECT_EQ(b.log.state.rule().sync, (NodeIds{kB, kC}));
}

TEST(CommitQuorum, OthersFillUpWhenFewerThanNArePreferred) {
  Log log;
  log.Group();
  const NodeId d = log.Join("node4", 5004);
  const NodeId e = log.Join("node5", 5005);
  log.Apply(SetSetting{"pgquorum.preferred_standbys", "node5"});
  const QuorumTarget target = ChooseQuorum(
      log.state, {{kB, false, false}, {kC, false, true}, {d, false, true}, {e, false, true}});
  EXPECT_EQ(target.n, 2U);
  EXPECT_EQ(target.sync, (NodeIds{kC, e}));
}

TEST(CommitQuorum, ACascadingStandbyStandsInForADeadOneOfTheReserve) {
  Log log;
  log.Group();
  const NodeId source = log.Join("node4", 5004);
  log.Apply(SetVoting{source, false});
  for (const NodeId node : {kB, kC}) {
    log.Apply(PutRecord{kTagSpace, NodeKey(node, kReplicateFromTag), "node4", {}, {}});
  }
  const auto sync = [&](QuorumCandidate b, QuorumCandidate c) {
    return ChooseQuorum(log.state, {b, c}).sync;
  };
  const QuorumCandidate dead{.node = kC, .stalled = true};
  EXPECT_EQ(sync({.node = kB}, {.node = kC}), NodeIds{kC}) << "it may be about to connect";
  EXPECT_EQ(sync({.node = kB}, dead), (NodeIds{kB, kC}));
  EXPECT_EQ(sync({.node = kB, .responsive = true}, dead), NodeIds{kB});
}

TEST(CommitQuorum, AFencedNodeLeavesAtOnceUnlessNobodyElseIsLeft) {
  Bench b;
  for (const NodeId node : {kC, kB}) {
    b.log.Apply(PutRecord{kFenceSpace, NodeKey(node), "x", std::nullopt, std::nullopt});
    ConvergeRule(b, {kA, kB, kC});
    EXPECT_EQ(b.log.state.rule().voters, (NodeIds{kA, kB}));
    EXPECT_EQ(b.log.state.rule().n, 1U);
  }
}

TEST(CommitQuorum, ACascadingFollowerIsCalledInWhenNoOtherWorks) {
  Bench b;
  const NodeId observer = b.log.Join("node4", 5004);
  b.log.Apply(SetVoting{observer, false});
  ASSERT_EQ(TryTag(b.log, kC, "replicatefrom", "node4"), "");
  ConvergeRule(b, {kA, kB, kC});
  ASSERT_FALSE(b.log.state.rule().IsVoter(kC));
  b.peers[kC].report->upstream = observer;
  b.Kill(kB);
  ConvergeRule(b, {kA});
  EXPECT_TRUE(b.log.state.rule().IsSync(kC));
}

struct CascadeBench : AgentBench {
  CascadeBench() : AgentBench(kC) {
    DemoteC(log);
    log.Apply(PutTag(kC, {"replicatefrom", "node2"}));
    Reports();
  }
  void Reports() {
    PrimaryReports();
    NodeReport source = *peers[kA].report;
    source.node = kB;
    source.pg = PgState::kStandby;
    source.receiver_running = true;
    source.upstream = kA;
    source.upstream_timeline = source.receive_timeline = source.history.timeline;
    peers[kB].report = source;
    peers[kB].received_at = now;
  }
  SetUpstream Upstream() {
    Step();
    const auto* action = out.actions.empty() ? nullptr : std::get_if<SetUpstream>(&out.actions[0]);
    return action != nullptr ? *action : SetUpstream();
  }
};

TEST(Cascading, ASourceThatSendsNothingIsLeftAndTriedAgainLater) {
  CascadeBench b;
  EXPECT_EQ(b.Upstream(), (SetUpstream{kB, Timeline(2), "node3.t0"}));
  b.facts.upstream = kB;
  b.facts.upstream_timeline = Timeline(2);
  b.facts.replay_settled = false;
  for (int second = 0; second < 4; ++second) {
    b.now += 1000 * kMs;
    b.Reports();
    b.Step();
  }
  EXPECT_EQ(b.agent.state(), AgentState::kWaiting);
  b.Stopped();
  EXPECT_EQ(b.Upstream(), (SetUpstream{kA, Timeline(2), "node3.t2"}));
  b.now += 5000 * kMs;
  b.Reports();
  EXPECT_EQ(b.Upstream().node, kB);
}

TEST(Cascading, ASourceOnAnotherTimelineIsNotUsed) {
  CascadeBench b;
  b.peers[kB].report->history.timeline = Timeline(1);
  EXPECT_EQ(b.Upstream().node, kA);
}

TEST(Cascading, OnlyANodeOutsideVIsClonedFromAStandbyAndOnlyOnce) {
  for (const bool failed_before : {false, true}) {
    CascadeBench b;
    b.log.Apply(PutTag(kB, {"clonefrom", "true"}));
    b.facts.repair_interrupted = true;
    b.facts.repair_attempts = b.log.state.settings().rewind_attempts;
    b.facts.repair_failed = failed_before;
    b.Step();
    EXPECT_EQ(b.out.actions.back(), Action(Reclone{failed_before ? kA : kB, b.log.epoch()}));
  }
}

TEST(DelayedStandby, KeepsItsDelayAndItsPauseWhileItWaits) {
  AgentBench b(kC);
  b.facts.apply_delay_ms = 60'000;
  b.facts.replay_settled = false;
  b.current = false;
  b.Step();
  EXPECT_TRUE(b.out.actions.empty());
  DemoteC(b.log);
  ASSERT_EQ(TryTag(b.log, kC, "apply_delay", "1min"), "");
  b.current = true;
  b.PrimaryReports();
  b.Step();
  EXPECT_EQ(b.out.actions, std::vector<Action>{Admit{Admission::kClients}});
  b.log.Apply(SetVoting{kC, true});
  b.Step();
  EXPECT_EQ(b.out.actions.front(), Action(SetApplyDelay{0}));
}

TEST(ExpectedNodes, ATokenAdmitsItsOwnNodeOnceAndOnlyInTime) {
  Log log;
  log.Group();
  const std::string hash(32, 'r');
  const ExpectedNode node{"node4", "10.0.0.1", 5004, NodeRole::kFollower, hash, 1000};
  EXPECT_EQ(DecodeExpectedNode(Encode(node)), node);
  ASSERT_EQ(log.Sqlstate(Reserve(log.state, node, 10).value()), "");
  EXPECT_EQ(log.Sqlstate(AddMember{hash, 0, Info("node5", 5004), 20}), "22023");
  EXPECT_EQ(log.Sqlstate(AddMember{hash, 0, Info("node4", 5004), 2000}), "42501");
  EXPECT_EQ(log.Sqlstate(AddMember{std::string(32, 'x'), 0, Info("node4", 5004), 20}), "42501");
  const PutRecord late_cancel = CancelReservation(log.state, "node4");
  EXPECT_EQ(log.Sqlstate(AddMember{hash, 0, Info("node4", 5004), 20}), "");
  EXPECT_TRUE(ExpectedNodes(log.state).empty());
  EXPECT_EQ(log.Sqlstate(late_cancel), "40001");
}

TEST(ExpectedNodes, AreLimited) {
  Log log;
  log.Group();
  for (uint16_t i = 0; i <= kMaxExpectedNodes; ++i) {
    const ExpectedNode node{"n" + std::to_string(i),
                            "host",
                            static_cast<uint16_t>(i + 1),
                            NodeRole::kObserver,
                            std::string(32, static_cast<char>(i)),
                            1000};
    const Result<PutRecord> put = Reserve(log.state, node, 10);
    EXPECT_EQ(put.ok() ? log.Sqlstate(put.value()) : put.status().sqlstate(),
              i < kMaxExpectedNodes ? "" : "53400");
  }
}

}  // namespace
}  // namespace pgquorum::failover
