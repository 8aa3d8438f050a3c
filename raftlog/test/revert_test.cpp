// A node whose disk was put back to an earlier state, which it cannot see by itself.
#include <gtest/gtest.h>

#include "raftlog/errors.h"
#include "raftlog/test/testkit.h"

namespace pgquorum::raft::test {
namespace {

void RevertTo(Cluster& cluster, uint64_t id, const ModelDisk& image) {
  cluster.Crash(id);
  cluster.Node(id).disk = image;
  cluster.Restart(id);
}

// Node 3 is back at a time when it lacked the two commands that it has confirmed to node 1.
void RevertFollower(Cluster& cluster) {
  cluster.Elect(1);
  const ModelDisk image = cluster.Node(3).disk;
  cluster.Commit(1, "a");
  cluster.Commit(1, "b");
  RevertTo(cluster, 3, image);
}

// Node 1 is back at a time when it had a tail that node 2, the leader, has since replaced.
void RevertToReplacedTail(Cluster& cluster) {
  cluster.Elect(1);
  cluster.Isolate(1);
  for (const char* command : {"lost", "lost", "lost"}) {
    cluster.Commit(1, command);
  }
  const ModelDisk image = cluster.Node(1).disk;
  cluster.Elect(2);
  cluster.Heal();
  cluster.Commit(2, "kept");
  cluster.TickAll(4);
  ASSERT_EQ(cluster[2].progress().at(NodeId(1)).match, cluster[2].log().last());
  RevertTo(cluster, 1, image);
}

// Only the heartbeat arrives. `with_position` is false for a leader of release 0.2.0.
void DeliverHeartbeat(Cluster& cluster, uint64_t leader, uint64_t to, bool with_position = true) {
  cluster.Tick(leader, 2);
  cluster.Drop(
      [to](const Message& m) { return m.kind != MessageKind::kHeartbeat || m.to != NodeId(to); });
  ASSERT_EQ(cluster.wire().size(), 1U);
  if (!with_position) {
    cluster.wire().front().log_index = Index();
    cluster.wire().front().log_term = Term();
  }
  cluster.DeliverOne();
}

TEST(Revert, OneHeartbeatOfAnIdleLeaderRepairsIt) {
  for (const bool with_position : {true, false}) {
    Cluster cluster(3);
    RevertFollower(cluster);
    DeliverHeartbeat(cluster, 1, 3, with_position);
    EXPECT_TRUE(cluster[3].refilling());
    cluster.Deliver();
    EXPECT_FALSE(cluster[3].refilling());
    EXPECT_EQ(cluster[3].applied(), cluster[1].log().last());
    EXPECT_EQ(cluster[3].metrics().reverts_noticed, 1U);
  }
}

// A refusal would tell the proposer that nothing happened.
TEST(Revert, AFormerLeaderDoesNotRefuseWhatItHadCommitted) {
  Cluster cluster(3);
  const ModelDisk image = cluster.Node(1).disk;
  cluster.Elect(1);
  cluster[3].Forward(7, EntryType::kCommand, "x");
  cluster.Pump(3);
  const Message request = cluster.wire().front();
  ASSERT_EQ(request.kind, MessageKind::kPropose);
  cluster.DeliverOne();
  cluster.Drop([](const Message& m) { return m.kind == MessageKind::kProposeReply; });
  cluster.Deliver();
  ASSERT_EQ(cluster.Node(3).applied.back().data, "x");
  RevertTo(cluster, 1, image);
  cluster.wire().push_back(request);
  cluster.Deliver();
  cluster.TickAll(40);
  ASSERT_EQ(cluster.Node(3).forwards.size(), 1U);
  EXPECT_EQ(cluster.Node(3).forwards[0].status.sqlstate(), kErrOutcomeUnknown);
}

TEST(Revert, ASnapshotRepairsItToo) {
  Cluster cluster(3);
  RevertFollower(cluster);
  cluster.Snapshot(1);
  cluster.TickAll(6);
  EXPECT_FALSE(cluster[3].refilling());
  EXPECT_EQ(cluster[3].applied(), cluster[1].log().last());
}

TEST(Revert, AReplacedTailIsNotCommitted) {
  for (const bool with_position : {true, false}) {
    Cluster cluster(3);
    RevertToReplacedTail(cluster);
    const Index commit = cluster[1].log().commit();
    DeliverHeartbeat(cluster, 2, 1, with_position);
    EXPECT_EQ(cluster[1].log().commit(), commit);
    cluster.TickAll(4);
    EXPECT_EQ(cluster.Node(1).applied, cluster.Node(2).applied);
  }
}

// With node 2, which never had the commands, it would be a majority that loses them.
TEST(Revert, OnceToldItElectsNobody) {
  Cluster cluster(3);
  cluster.Elect(1);
  cluster.CutLink(1, 2);
  const ModelDisk image = cluster.Node(3).disk;
  cluster.Commit(1, "a");
  RevertTo(cluster, 3, image);
  DeliverHeartbeat(cluster, 1, 3);
  cluster.Isolate(1);
  cluster.TickAll(100);
  EXPECT_NE(cluster[2].role(), Role::kLeader);
  EXPECT_NE(cluster[3].role(), Role::kLeader);
}

TEST(Revert, ItIsToldAgainAfterARestart) {
  Cluster cluster(3);
  RevertFollower(cluster);
  DeliverHeartbeat(cluster, 1, 3);
  cluster.Crash(3);
  cluster.Deliver();
  ASSERT_LT(cluster[1].progress().at(NodeId(3)).match, cluster[1].log().last());
  cluster.Restart(3);
  DeliverHeartbeat(cluster, 1, 3);
  EXPECT_TRUE(cluster[3].refilling());
}

}  // namespace
}  // namespace pgquorum::raft::test
