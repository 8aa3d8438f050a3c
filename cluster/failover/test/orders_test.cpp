// Orders as records, the limit of failover attempts, excluded targets, and the agent's part in a
// reinitialization.
#include "cluster/failover/orders.h"

#include <gtest/gtest.h>

#include "cluster/failover/failover_attempts.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/test/agent_bench.h"
#include "cluster/failover/test/coordinator_fixture.h"

namespace pgquorum::failover {
namespace {

Order OrderFor(Order::Kind kind, NodeId node) {
  Order order;
  order.kind = kind;
  order.node = node;
  return order;
}

TEST(Orders, SurviveTheirRecordAndChangeByCompareAndSet) {
  Log log;
  log.Group();
  Order order{Order::Kind::kPrepare,
              kB,
              RequestId(7),
              Order::State::kRunning,
              "alice",
              1,
              2,
              Epoch{3, 4},
              BootId(5),
              Lsn(6),
              "why"};
  ASSERT_TRUE(log.Apply(StoreOrder(order)).status.ok());
  EXPECT_EQ(log.Sqlstate(RemoveOrder(order)), "40001");
  order.version = log.index - 1;
  EXPECT_EQ(FindOrder(log.state, Order::Kind::kPrepare, kB), order);
  EXPECT_FALSE(FindOrder(log.state, Order::Kind::kPrepare, kC));
  const std::string bytes = StoreOrder(order).value;
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(DecodeOrder(bytes.substr(0, size))) << size;
  }
  EXPECT_TRUE(DecodeOrder(bytes + "a newer field"));
}

TEST(Orders, LongTextIsCutBetweenCharacters) {
  std::string text = "x";
  for (int i = 0; i < 1000; ++i) {
    text += "é";
  }
  const auto stored = DecodeOrder(MoveOrder({}, Order::State::kFailed, text).value);
  EXPECT_EQ(stored.value_or(Order()).detail, text.substr(0, 399));
}

// Node 1 fails and is appointed again.
void FailOverOnce(Bench& b, Reason reason, int64_t at_us) {
  b.log.Apply(Revoke{b.log.epoch(), reason, RequestId(), at_us, at_us});
  b.log.Apply(b.log.AppointmentOf(kA, {kA, kB, kC}, 1));
  b.log.SettleIt();
}

TEST(FailoverAttempts, CountAutomaticOnesWithinTheWindow) {
  constexpr int64_t kHourUs = 3'600'000'000;
  Bench b;
  FailOverOnce(b, Reason::kPostmasterGone, 10);
  FailOverOnce(b, Reason::kSwitchover, 20);
  FailOverOnce(b, Reason::kForced, 30);
  FailOverOnce(b, Reason::kAppointmentStuck, 40);
  FailOverOnce(b, Reason::kHeartbeatsMissed, 50);
  EXPECT_EQ(CountFailoverAttempts(b.log.state, 60).count, 3U);
  EXPECT_EQ(CountFailoverAttempts(b.log.state, 60).blocked_until_us, 0) << "no limit by default";
  b.log.Apply(SetSetting{"pgquorum.max_failover_attempts", "2"});
  EXPECT_EQ(CountFailoverAttempts(b.log.state, 60).blocked_until_us, kHourUs + 40);
  EXPECT_EQ(CountFailoverAttempts(b.log.state, kHourUs + 40).blocked_until_us, 0);
}

TEST(FailoverAttempts, TheLimitHoldsBackAFailoverUntilItIsReset) {
  Bench b;
  b.log.Apply(SetSetting{"pgquorum.max_failover_attempts", "1"});
  FailOverOnce(b, Reason::kPostmasterGone, 0);
  b.Kill(kA);
  b.Step();
  EXPECT_EQ(b.Proposed<Revoke>(), nullptr);
  EXPECT_NE(b.out.waiting_for.find("max_failover_attempts"), std::string::npos);
  b.log.Apply(ResetFailoverAttempts(b.log.state));
  b.Step();
  EXPECT_NE(b.Proposed<Revoke>(), nullptr);
}

TEST(Exclusion, NoRequestMayNameADrainedNode) {
  for (const RequestKind kind : {RequestKind::kSwitchover, RequestKind::kForceFailover}) {
    Bench b;
    b.log.Apply(StoreOrder(OrderFor(Order::Kind::kDrain, kC)));
    b.log.Apply(RequestFailover{RequestId(1), kind, kC, false, "alice", 0});
    b.Step();
    EXPECT_EQ(b.Proposed<Revoke>(), nullptr);
    b.ApplyProposed<FinishRequest>();
    EXPECT_EQ(b.log.state.requests().back().detail,
              "node node3 cannot be the primary: it is drained");
  }
}

TEST(Exclusion, ADrainUndoesASwitchoverThatIsNotCommitted) {
  Bench b;
  b.log.Apply(StoreOrder(OrderFor(Order::Kind::kDrain, kB)));
  b.log.Apply(RequestFailover{RequestId(1), RequestKind::kSwitchover, NodeId(), false, "alice", 0});
  b.Step();
  b.ApplyProposed<BeginDrain>();
  EXPECT_EQ(b.log.state.requests().back().verb.target, kC);
  b.log.Apply(StoreOrder(OrderFor(Order::Kind::kDrain, kC)));
  b.Step();
  EXPECT_NE(b.Proposed<FinishRequest>(), nullptr);
}

TEST(Exclusion, ThePrimaryIsNotRevokedIfNobodyMayReplaceIt) {
  Bench b;
  b.log.Apply(StoreOrder(OrderFor(Order::Kind::kDrain, kB)));
  b.log.Apply(StoreOrder(OrderFor(Order::Kind::kDrain, kC)));
  b.Kill(kA);
  b.Step();
  EXPECT_EQ(b.Proposed<Revoke>(), nullptr);
}

void AcceptReinitialization(AgentBench& b) {
  Order order = OrderFor(Order::Kind::kReinitialize, b.self);
  order.boot = b.facts.boot;
  order.epoch = b.log.epoch();
  ASSERT_TRUE(b.log.Apply(MoveOrder(order, Order::State::kRunning)).status.ok());
}

void LeaveVoters(Log& log) {
  log.Apply(ChangeRule{log.epoch(), log.state.rule().version, {kA, kB, kC}, 1, {kC}, 1, false});
  log.Apply(ChangeRule{log.epoch(), log.state.rule().version, {kA, kC}, 1, {kC}, 1, true});
  ASSERT_FALSE(log.state.rule().IsVoter(kB));
}

TEST(Reinitialize, AVoterKeepsItsWalUntilItHasLeftTheVoters) {
  AgentBench b;
  b.Follow();
  AcceptReinitialization(b);
  EXPECT_EQ(b.Step(), AgentState::kRepairing);
  EXPECT_EQ(b.out.report.repair, Repair::kNeedsReclone);
  EXPECT_FALSE(b.Wants<Reclone>());
  LeaveVoters(b.log);
  b.Step();
  EXPECT_TRUE(b.Wants<Reclone>());
}

TEST(Reinitialize, AFailoverTakesPrecedence) {
  AgentBench b;
  b.Follow();
  AcceptReinitialization(b);
  EXPECT_EQ(b.Step(), AgentState::kRepairing);
  b.Lead();
  EXPECT_FALSE(MustReinitialize(b.log.state, b.self, b.facts.boot));
}

TEST(Reinitialize, AQuarantinedNodePledgesAnewFirst) {
  AgentBench b;
  b.facts.quarantine = "the pledge file is damaged";
  b.PrimaryReports();
  AcceptReinitialization(b);
  EXPECT_EQ(b.Step(), AgentState::kClosed);
  EXPECT_FALSE(b.Wants<WritePledge>() || b.Wants<Reclone>()) << "it is still a voter";
  LeaveVoters(b.log);
  b.current = false;
  b.Step();
  EXPECT_FALSE(b.Wants<WritePledge>() || b.Wants<Reclone>()) << "it may have promised more";
  b.current = true;
  b.Step();
  EXPECT_TRUE(b.Wants<WritePledge>() && !b.Wants<Reclone>());
  b.facts.pledge_epoch = b.log.epoch();
  b.Step();
  EXPECT_TRUE(b.Wants<Reclone>());
}

}  // namespace
}  // namespace pgquorum::failover
