// Logins as evidence, the proof of a successor, and lag that outlives reports.
#include <gtest/gtest.h>

#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/login_prober.h"
#include "cluster/failover/test/coordinator_fixture.h"

namespace pgquorum::failover {
namespace {

using enum LoginOutcome;

struct Gray : Bench {
  Gray() {
    for (const NodeId node : {kA, kB, kC}) {
      Of(node).feature_level = 1;
      Of(node).logins.emplace();
    }
  }
  NodeReport& Of(NodeId node) { return peers[node].report.value(); }
  Logins& LoginsOf(NodeId node) { return Of(node).logins.value(); }
  void Fails(NodeId by, NodeId node, LoginOutcome outcome = kUnreachable) {
    LoginsOf(by).last[node] = {Of(node).boot, outcome, true, false, "no way in"};
  }
  void Proves(NodeId by, NodeId node, LoginOutcome outcome = kAccepted) {
    LoginsOf(by).last[node] = {Of(node).boot, outcome, false, true, ""};
  }
  void LockOut(LoginOutcome outcome = kUnreachable) {
    Fails(kB, kA, outcome);
    Fails(kC, kA, outcome);
  }
  // Everybody goes on saying the same.
  void Pass(TimeNs time) {
    now += time;
    for (auto& [id, view] : peers) {
      view.received_at = now;
    }
  }
  bool Revokes() {
    Step();
    return Proposed<Revoke>() != nullptr;
  }
  void AskForSwitchover() {
    RequestFailover request;
    request.id = RequestId(7);
    request.target = kC;
    ASSERT_TRUE(log.Apply(request).status.ok());
  }
  std::string Refusal() {
    Step();
    return Proposed<FinishRequest>() != nullptr ? Proposed<FinishRequest>()->detail : "";
  }
};

TEST(GrayFailure, AMajorityAndASuccessorAreNeeded) {
  Gray b;
  b.Fails(kB, kA);
  b.Proves(kB, kC);
  EXPECT_FALSE(b.Revokes()) << "one member";
  b.Fails(kC, kA, kBusy);
  EXPECT_FALSE(b.Revokes()) << "busy";
  b.Fails(kC, kA);
  b.LoginsOf(kA).crowded = true;
  EXPECT_FALSE(b.Revokes()) << "its accept queue is full";
  b.LoginsOf(kA).crowded = false;
  b.LoginsOf(kB).last[kC].proof = false;
  EXPECT_FALSE(b.Revokes()) << "a login from before the doubt";
  b.Proves(kB, kC, kClientDenied);
  EXPECT_FALSE(b.Revokes()) << "it would be replaced in turn";
  b.Proves(kB, kC);
  EXPECT_TRUE(b.Revokes());
}

TEST(GrayFailure, FailuresAtAnEarlierStartDoNotCount) {
  Gray b;
  b.LockOut();
  b.Proves(kB, kC);
  b.LoginsOf(kC).last[kA].boot = BootId(10);
  EXPECT_FALSE(b.Revokes());
}

TEST(GrayFailure, ADenialMayNotHaveReachedALaggingStandby) {
  Gray b;
  b.LockOut(kDenied);
  b.Proves(kB, kC);
  b.Of(kC).replay_lag_ms = 3000;
  EXPECT_FALSE(b.Revokes());
  b.LockOut(kUnreachable);
  EXPECT_TRUE(b.Revokes());
}

TEST(GrayFailure, AFullPrimaryStaysUnlessAnotherHasRoom) {
  Gray b;
  b.Proves(kB, kC);
  b.Of(kA).wal_writable = b.Of(kC).wal_writable = false;
  EXPECT_FALSE(b.Revokes());
  b.Of(kC).wal_writable = true;
  EXPECT_TRUE(b.Revokes());
}

TEST(GrayFailure, AHangingPostmasterOrDiskNeedsNoPerfectSuccessor) {
  for (bool NodeReport::*works : {&NodeReport::listener_ok, &NodeReport::wal_writable}) {
    Gray b;
    b.Proves(kB, kC, kClientDenied);
    b.Of(kC).readiness.obstacle = "a slot";
    b.Of(kA).*works = false;
    EXPECT_TRUE(b.Revokes());
  }
}

TEST(GrayFailure, AShutdownIsNotCutShortIfNobodyCanTakeOver) {
  Gray b;
  b.Of(kA).wants_step_down = true;
  b.Kill(kC);
  EXPECT_FALSE(b.Revokes());
}

TEST(GrayFailure, AFullStandbyIsBetterThanNoPrimary) {
  Gray b;
  b.log.RevokeIt();
  b.Kill(kA);
  for (const NodeId node : {kB, kC}) {
    b.Pledge(node, {Timeline(2), Lsn(500)});
    b.Of(node).wal_writable = false;
  }
  b.Step();
  EXPECT_NE(b.Proposed<Appoint>(), nullptr) << b.out.waiting_for;
}

TEST(GrayFailure, ARecruitThatNobodyReachesIsPassedOver) {
  Gray b;
  b.log.RevokeIt();
  b.Kill(kA);
  b.Pledge(kB, {Timeline(2), Lsn(500)});
  b.Pledge(kC, {Timeline(2), Lsn(500)});
  b.Of(kC).logins.emplace();
  b.Fails(kC, kB);
  b.Step();
  ASSERT_NE(b.Proposed<Appoint>(), nullptr) << b.out.waiting_for;
  EXPECT_EQ(b.Proposed<Appoint>()->node, kC);
}

TEST(GrayFailure, ASwitchoverAwaitsReplayAndALogin) {
  Gray b;
  const Lsn end(uint64_t{1} << 30);
  b.Of(kA).history.end = b.Of(kC).receive_lsn = end;
  b.AskForSwitchover();
  b.Step();
  EXPECT_EQ(b.out.waiting_for, "the target to replay its WAL");
  Gray stalled = b;
  stalled.Pass(5000 * kMs);
  EXPECT_TRUE(stalled.Refusal().starts_with("node node3 lags by"));

  b.Of(kC).replay_lsn = end;
  b.Step();
  EXPECT_EQ(b.out.waiting_for, "other members to log in to the target");
  Gray denied = b;
  denied.Fails(kA, kC, kDenied);
  EXPECT_TRUE(denied.Refusal().ends_with("cannot log in to it: no way in"));

  b.Proves(kA, kC);
  b.Step();
  EXPECT_NE(b.Proposed<BeginDrain>(), nullptr);
}

TEST(GrayFailure, TheLagLimitSurvivesRestarts) {
  Gray b;
  b.log.Apply(SetSetting{"pgquorum.replication_mode", "async"});
  b.log.Apply(SetSetting{"pgquorum.max_failover_lag", "100"});
  b.log.Apply(ChangeRule{b.log.epoch(), b.log.state.rule().version, {kA, kB, kC}, 0, {}, 0, false});
  b.Step();
  EXPECT_EQ(b.Proposed<PutRecord>(), nullptr);
  b.Of(kA).history.end = Lsn(900);
  b.Step();
  b.ApplyProposed<PutRecord>();
  b.peers.clear();
  b.coordinator.Reset();
  b.log.RevokeIt();
  b.Pledge(kB, {Timeline(2), Lsn(500)});
  b.Pledge(kC, {Timeline(2), Lsn(500)});
  b.Step();
  EXPECT_TRUE(b.out.waiting_for.ends_with("lags too far for an automatic failover"));
}

// How often `self` tries the primary within a minute, if every attempt ends so.
int AttemptsAtPrimary(Gray& b, NodeId self, LoginOutcome outcome) {
  LoginProber prober(self);
  int attempts = 0;
  for (int step = 0; step < 600; ++step) {
    b.Pass(100 * kMs);
    for (const LoginOrder& order : prober.Step(WithoutRaft(b.log.state, b.peers, b.now))) {
      attempts += order.node == kA ? 1 : 0;
      EXPECT_FALSE(order.thorough);
      prober.Finish(order.node, outcome, "");
    }
  }
  return attempts;
}

TEST(LoginProber, OneMemberWatchesThePrimary) {
  Gray b;
  EXPECT_EQ(AttemptsAtPrimary(b, kB, kAccepted), 30);
  EXPECT_EQ(AttemptsAtPrimary(b, kB, kBusy), 6);
  b.Proves(kB, kA);
  EXPECT_EQ(AttemptsAtPrimary(b, kC, kAccepted), 2);
}

TEST(LoginProber, OnlyADoubtNeedsATurnOfItsOwn) {
  for (const LoginOutcome outcome : {kAccepted, kUnreachable}) {
    Gray b;
    LoginProber prober(kB);
    b.Pass(100 * kMs);
    prober.Step(WithoutRaft(b.log.state, b.peers, b.now));
    prober.Finish(kA, outcome, "");
    prober.Step(WithoutRaft(b.log.state, b.peers, b.now));
    EXPECT_EQ(prober.due(), outcome == kAccepted ? kNever : b.now + 500 * kMs);
  }
}

TEST(LoginProber, ASlowAnswerEndsAComplaint) {
  Gray b;
  LoginProber prober(kB);
  const auto step = [&](TimeNs time) {
    b.Pass(time);
    prober.Step(WithoutRaft(b.log.state, b.peers, b.now));
  };
  for (int i = 0; i < 3; ++i) {
    step(500 * kMs);
    prober.Finish(kA, kUnreachable, "");
    EXPECT_EQ(prober.Last().at(kA).lasting, i == 2);
  }
  step(kWatchInterval);
  step(kWatchInterval);
  EXPECT_EQ(prober.Last().at(kA).outcome, kBusy);
}

TEST(LoginProber, LoginsTravelInTheReport) {
  Gray b;
  b.LockOut();
  b.LoginsOf(kB).crowded = true;
  const Result<NodeReport> decoded = DecodeNodeReport(Encode(b.Of(kB)));
  ASSERT_TRUE(decoded.ok());
  EXPECT_EQ(decoded.value(), b.Of(kB));
}

}  // namespace
}  // namespace pgquorum::failover
