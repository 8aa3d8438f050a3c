// Nodes that run, but could not serve as the primary.
#include <gtest/gtest.h>

#include "cluster/failover/test/coordinator_fixture.h"

namespace pgquorum::failover {
namespace {

void Obstruct(Bench& b, NodeId node) {
  b.peers[node].report.value().readiness.obstacle = "wrong port";
}

NodeId Appointed(const Bench& b) {
  const auto* appoint = b.Proposed<Appoint>();
  return appoint == nullptr ? NodeId() : appoint->node;
}

std::string Refusal(const Readiness& readiness) {
  Bench b;
  b.peers[kC].report.value().readiness = readiness;
  RequestFailover request;
  request.id = RequestId(100);
  request.target = kC;
  request.kind = RequestKind::kSwitchover;
  EXPECT_TRUE(b.log.Apply(request).status.ok());
  b.Step();
  const auto* finish = b.Proposed<FinishRequest>();
  return finish == nullptr ? "" : finish->detail;
}

TEST(Readiness, ASwitchoverIsRefusedWithTheReason) {
  EXPECT_EQ(Refusal({false, false, "", 0}), "");
  EXPECT_EQ(Refusal({true, false, "", 0}), "node node3 does not stream from the primary");
  EXPECT_EQ(Refusal({false, true, "", 0}), "node node3 has paused replay");
  EXPECT_EQ(Refusal({false, false, "wrong port", 0}),
            "node node3 cannot be the primary: wrong port");
}

TEST(Readiness, AnObstructedRecruitIsPassedOver) {
  Bench b;
  b.log.RevokeIt();
  b.Pledge(kB, {Timeline(2), Lsn(500)});
  b.Pledge(kC, {Timeline(2), Lsn(500)});
  Obstruct(b, kB);
  b.Step();
  EXPECT_EQ(Appointed(b), kC);
}

TEST(Readiness, ItsWalIsNeededUnlessTheOthersAreAFullRecruit) {
  Bench b;
  b.log.RevokeIt();
  b.Pledge(kB, {Timeline(2), Lsn(600)});
  b.Pledge(kC, {Timeline(2), Lsn(500)});
  Obstruct(b, kB);
  b.Step();
  ASSERT_NE(b.Proposed<FetchTail>(), nullptr) << b.out.waiting_for;
  EXPECT_EQ(b.Proposed<FetchTail>()->source, kB);

  Bench full;
  full.log.RevokeIt();
  full.Pledge(kA, {Timeline(2), Lsn(600)});
  full.Pledge(kB, {Timeline(2), Lsn(500)});
  full.Pledge(kC, {Timeline(2), Lsn(500)});
  Obstruct(full, kA);
  full.Step();
  EXPECT_EQ(Appointed(full), kB) << full.out.waiting_for;
}

TEST(Readiness, ItIsAppointedWhenNobodyElseComes) {
  Bench b;
  b.log.RevokeIt();
  const auto step = [&b](TimeNs later) {
    b.now += later;
    for (const NodeId node : {kB, kC}) {
      b.Pledge(node, {Timeline(2), Lsn(500)});
      Obstruct(b, node);
    }
    b.Step();
  };
  step(0);
  EXPECT_EQ(Appointed(b), NodeId());
  step(b.log.state.settings().failure_timeout);
  EXPECT_EQ(Appointed(b), kB);
}

TEST(Readiness, AnObstructedPrimaryResumesOnlyIfNoOtherCanTakeOver) {
  Bench b;
  NodeReport restarted = b.Normal(kA);
  restarted.pg = PgState::kStandby;
  restarted.boot = BootId(99);
  restarted.wants_resume = true;
  b.Report(restarted);
  Obstruct(b, kA);
  b.Step();
  EXPECT_EQ(b.Proposed<Resume>(), nullptr);
  b.Kill(kC);
  b.Step();
  EXPECT_NE(b.Proposed<Resume>(), nullptr) << b.out.waiting_for;
}

TEST(Readiness, ItTravelsInTheReport) {
  NodeReport report;
  report.feature_level = 1;
  report.readiness = {true, true, "wrong port", 5433};
  report.addresses = {"db1", 5432, "10.0.0.1", 7432};
  report.parameters = {7, {100, 16}, {{"work_mem", "4096", "4MB", "overridden", true}}};
  const Result<NodeReport> decoded = DecodeNodeReport(Encode(report));
  ASSERT_TRUE(decoded.ok());
  EXPECT_EQ(decoded.value(), report);
}

}  // namespace
}  // namespace pgquorum::failover
