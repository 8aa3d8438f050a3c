#include "cluster/policy/raft_progress.h"

#include <gtest/gtest.h>

#include "cluster/failover/test/coordinator_fixture.h"

namespace pgquorum::consensus {
namespace {

TEST(RaftProgress, AMemberIsStuckWhenItStandsWhileAnotherIsAhead) {
  failover::Bench b;
  RaftProgress progress;
  const auto look = [&](uint64_t ahead) {
    b.now += RaftProgress::kPatience;
    failover::NodeReport report = b.Normal(failover::kA);
    report.applied_index = b.log.state.applied_index() + ahead;
    b.Report(report);
    return progress.Look(failover::WithoutRaft(b.log.state, b.peers, b.now));
  };
  EXPECT_EQ(look(0), "");
  EXPECT_EQ(look(0), "");
  EXPECT_EQ(look(5), "") << "it has only just fallen behind";
  EXPECT_NE(look(5), "");
  b.log.RevokeIt();
  EXPECT_EQ(look(5), "") << "it moves";
}

}  // namespace
}  // namespace pgquorum::consensus
