#include "cluster/policy/restart_policy.h"

#include "cluster/failover/test/coordinator_fixture.h"

#include "base/pure.h"

namespace pgquorum::consensus {
namespace {

using failover::Bench;
using failover::kA;
using failover::kB;
using failover::kC;
using failover::NodeId;

std::string WhyNot(const Bench& bench, NodeId node) {
  return WhyNotRestart({bench.log.state, bench.peers, bench.raft.voters, bench.now}, node);
}

TEST(RestartPolicy, AHealthyGroupCanSpareAStandby) {
  const Bench bench;
  EXPECT_EQ(WhyNot(bench, kB), "");
  EXPECT_EQ(WhyNot(bench, kC), "");
  EXPECT_EQ(WhyNot(bench, kA), "it is the primary");
}

TEST(RestartPolicy, TheLastOfAMajorityStays) {
  Bench bench;
  bench.Kill(kC);
  EXPECT_NE(WhyNot(bench, kB).find("no majority"), std::string::npos);
  EXPECT_EQ(WhyNot(bench, kC), "");  // whoever is down anyway
}

TEST(RestartPolicy, BothMajoritiesOfAChangingMembershipCount) {
  Bench bench;
  bench.raft.voters = {2, {kA, kB, kC}, {kA, kB}};
  EXPECT_NE(WhyNot(bench, kB).find("no majority"), std::string::npos);
  EXPECT_EQ(WhyNot(bench, kC), "");
}

// With witnesses there is a majority left, and yet nobody who could acknowledge.
TEST(RestartPolicy, CommitsNeedAnotherStandby) {
  Bench bench;
  failover::NodeReport behind = bench.Normal(kC);
  behind.receiver_running = false;
  bench.Report(behind);
  EXPECT_NE(WhyNot(bench, kB).find("commits would wait"), std::string::npos);
  bench.Report(kC);
  EXPECT_EQ(WhyNot(bench, kB), "");
}

TEST(RestartPolicy, AStandbyWithAWarningStillAcknowledges) {
  Bench bench;
  failover::NodeReport warning = bench.Normal(kC);
  warning.warning = "its certificate expires";
  bench.Report(warning);
  EXPECT_EQ(WhyNot(bench, kB), "");
}

TEST(RestartPolicy, NobodyWhileThePrimaryChanges) {
  Bench bench;
  bench.log.RevokeIt();
  EXPECT_NE(WhyNot(bench, kB).find("no settled primary"), std::string::npos);
}

}  // namespace
}  // namespace pgquorum::consensus
