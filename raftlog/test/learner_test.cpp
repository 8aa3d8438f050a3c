// When a learner stands for election, and when it does not.
#include <gtest/gtest.h>

#include "raftlog/test/testkit.h"

namespace pgquorum::raft::test {
namespace {

void AddLearner(Cluster& cluster) {
  cluster.Elect(1);
  ASSERT_TRUE(cluster[1].ProposeConfig({{ChangeKind::kAddLearner, NodeId(4)}}, "").ok());
  cluster.Pump(1);
  cluster.TickAll(12);
  ASSERT_EQ(cluster[4].log().commit(), cluster[1].log().last());
}

// Node 1 alone has the learner's promotion, and the learner alone the first entry of node 2, which
// is lost. Node 3 needs the vote of node 1, and node 1 that of the learner: both have better logs.
void BlockBothVoters(Cluster& cluster) {
  cluster.Isolate(1);
  ASSERT_TRUE(cluster[1].ProposeConfig({{ChangeKind::kAddVoter, NodeId(4)}}, "").ok());
  cluster.Pump(1);
  cluster.Tick(1, 40);
  cluster[3].ReportPeerDead(NodeId(1));
  cluster.Pump(3);
  cluster.Drop([](const Message&) { return true; });
  for (int i = 0; i < 100 && cluster[2].role() != Role::kLeader; ++i) {
    if (!cluster.DeliverOne()) {
      cluster.Tick(2);
    }
  }
  ASSERT_EQ(cluster[2].role(), Role::kLeader);
  cluster.CutLink(2, 3);
  cluster.Drop([](const Message& m) { return m.to == NodeId(3); });
  cluster.Deliver();
  ASSERT_GT(cluster[4].log().last_term(), cluster[3].log().last_term());
  cluster.Heal();
  cluster.Isolate(2);
}

TEST(Learner, LeadsUntilAVoterCanIfItsLogBlocksEveryVoter) {
  for (const bool pre_vote : {true, false}) {
    Cluster cluster(3, 1, [pre_vote](Options& options) { options.pre_vote = pre_vote; });
    ASSERT_NO_FATAL_FAILURE(AddLearner(cluster));
    ASSERT_NO_FATAL_FAILURE(BlockBothVoters(cluster));
    cluster.TickAll(200);
    const uint64_t leader = cluster[4].leader().value();
    ASSERT_TRUE(leader == 1 || leader == 3) << leader;
    EXPECT_EQ(cluster[1].configuration(), cluster[4].configuration());
    const LogPosition at = cluster.Commit(leader, "x");
    EXPECT_EQ(cluster[leader].log().commit(), at.index);
  }
}

TEST(Learner, DoesNotStandForAVoterThatIsMerelyBehind) {
  Cluster cluster(4);
  cluster.Elect(1);
  cluster.Isolate(3);
  ASSERT_TRUE(cluster[1].ProposeConfig({{ChangeKind::kAddLearner, NodeId(4)}}, "").ok());
  cluster.Pump(1);
  cluster.Deliver();
  ASSERT_FALSE(cluster[4].configuration().IsVoter(NodeId(4)));
  cluster.Heal();
  cluster.Isolate(1);
  cluster.Isolate(2);
  cluster.TickAll(200);
  EXPECT_GT(cluster[4].metrics().votes_refused, 0U);
  EXPECT_EQ(cluster[4].metrics().pre_votes_started, 0U);
}

}  // namespace
}  // namespace pgquorum::raft::test
