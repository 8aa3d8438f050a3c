// Elections beyond the paper: evidence, stalls, stuck disks, priorities, witnesses, partitions.
#include "raftlog/core.h"

#include <algorithm>

#include <gtest/gtest.h>

#include "raftlog/codec.h"
#include "raftlog/describe.h"
#include "raftlog/errors.h"
#include "raftlog/test/testkit.h"

namespace pgquorum::raft::test {
namespace {

// The whole point of evidence: far below an election timeout.
TEST(Election, DeadLeaderIsReplacedWithinTicks) {
  uint64_t worst = 0;
  for (uint64_t seed = 1; seed <= 300; ++seed) {
    for (uint64_t size : {3U, 5U}) {
      Cluster cluster(size, 0, [seed](Options& options) {
        options.seed = seed;
        options.election_ticks = 15;
        options.heartbeat_ticks = 3;
      });
      cluster.Elect(1);
      cluster.Crash(1);
      cluster.wire().clear();
      for (uint64_t id = 2; id <= size; ++id) {
        cluster[id].ReportPeerDead(NodeId(1));
        cluster.Pump(id);
      }
      uint64_t ticks = 0;
      auto elected = [&] {
        for (uint64_t id = 2; id <= size; ++id) {
          if (cluster[id].role() == Role::kLeader) {
            return true;
          }
        }
        return false;
      };
      cluster.Deliver();
      while (!elected() && ticks < 100) {
        for (uint64_t id = 2; id <= size; ++id) {
          cluster.Tick(id);
        }
        cluster.Deliver();
        ++ticks;
      }
      worst = std::max(worst, ticks);
    }
  }
  EXPECT_LE(worst, 6U);  // 60 ms with ticks of 10
}

TEST(Election, QuietTicksOnlyCount) {
  Cluster cluster(3, 0, [](Options& options) {
    options.election_ticks = 15;
    options.heartbeat_ticks = 4;
  });
  cluster.Elect(1);
  uint32_t quiet = 0;
  for (uint64_t round = 0; round < 200; ++round) {
    if (round == 100) {
      cluster.Isolate(1);
    }
    for (uint64_t id = 1; id <= 3; ++id) {
      const uint32_t ticks = cluster[id].QuietTicks();
      const Role role = cluster[id].role();
      quiet += ticks;
      cluster.Tick(id, ticks);
      EXPECT_TRUE(cluster.wire().empty());
      EXPECT_EQ(cluster[id].role(), role);
      cluster.Tick(id);
      cluster.Deliver();
    }
  }
  EXPECT_GT(quiet, 1000U);
  const uint64_t follower = cluster[2].role() == Role::kLeader ? 3 : 2;
  cluster[follower].ReportPeerDead(cluster[follower].leader());
  EXPECT_EQ(cluster[follower].QuietTicks(), 0U);
}

TEST(Election, EvidenceOfOneVoterAloneWaitsForTheOthers) {
  Cluster cluster(3);
  cluster.Elect(1);
  cluster[2].ReportPeerDead(NodeId(1));
  cluster.Pump(2);
  for (int i = 0; i < 6; ++i) {
    cluster.Tick(2);
    cluster.Tick(1);
    cluster.Deliver();
  }
  EXPECT_EQ(cluster[1].role(), Role::kLeader);  // node 3 still hears it
  EXPECT_EQ(cluster[2].term(), Term(2));
  cluster.Crash(1);
  cluster[3].ReportPeerDead(NodeId(1));
  cluster.Pump(3);
  for (int i = 0; i < 8; ++i) {
    cluster.Tick(2);
    cluster.Tick(3);
    cluster.Deliver();
  }
  EXPECT_TRUE(cluster[2].role() == Role::kLeader || cluster[3].role() == Role::kLeader);
}

TEST(Election, LastWordsOfADeadLeaderRenewNothing) {
  Cluster cluster(3);
  cluster.Elect(1);
  cluster.Tick(1, 2);
  std::deque<Message> last_words = cluster.wire();
  cluster.wire().clear();
  cluster.Crash(1);
  cluster[2].ReportPeerDead(NodeId(1));
  for (const Message& m : last_words) {
    if (m.to == NodeId(2)) {
      cluster[2].Step(m);
    }
  }
  EXPECT_EQ(cluster[2].leader(), NodeId());
}

TEST(Election, StalledNodeDoesNotCampaign) {
  Cluster cluster(3);
  cluster.Elect(1);
  uint64_t before = cluster[2].metrics().stalls_noted;
  for (int i = 0; i < 40; ++i) {
    cluster.Tick(2, 9);
    cluster[2].NoteStall(9);
  }
  EXPECT_EQ(cluster[2].metrics().pre_votes_started, 0U);
  EXPECT_EQ(cluster[2].metrics().stalls_noted, before + 40);
}

TEST(Election, LeaderWithAStuckDiskStepsDown) {
  Cluster cluster(3, 0, [](Options& options) { options.disk_stall_ticks = 20; });
  cluster.Elect(1);
  cluster.Node(1).hold_disk = true;
  ASSERT_TRUE(cluster[1].Propose(EntryType::kCommand, "x").ok());
  cluster.Pump(1);
  cluster.TickAll(60);
  EXPECT_EQ(cluster[1].metrics().stepped_down_disk, 1U);
  EXPECT_NE(cluster[1].role(), Role::kLeader);
  EXPECT_TRUE(cluster[2].role() == Role::kLeader || cluster[3].role() == Role::kLeader);
}

// It has started again since, and was elected: the report speaks of its former life.
TEST(Election, ALeaderThatWasReportedDeadTooLateIsHeardAgain) {
  Cluster cluster(3);
  cluster.Elect(1);
  cluster[3].ReportPeerDead(NodeId(1));
  EXPECT_EQ(cluster[3].leader(), NodeId());
  cluster.TickAll(60);
  EXPECT_EQ(cluster[1].role(), Role::kLeader);
  EXPECT_EQ(cluster[3].leader(), NodeId(1));
}

TEST(Election, LeaderWhoseOwnerHangsStepsDown) {
  Cluster cluster(3);
  cluster.Elect(1);
  cluster[1].SetFitToLead(false);
  cluster.TickAll(60);
  EXPECT_NE(cluster[1].role(), Role::kLeader);
  const uint64_t next = cluster[2].role() == Role::kLeader ? 2 : 3;
  ASSERT_EQ(cluster[next].role(), Role::kLeader);
  cluster.Crash(next);
  cluster.TickAll(60);
  EXPECT_EQ(cluster[5 - next].role(), Role::kLeader);  // with the vote of node 1
  EXPECT_EQ(cluster[1].metrics().pre_votes_started, 1U);
}

// Both would get the other's pre-vote, vote for themselves, and wait for another timeout.
TEST(Election, TwoThatAskInTheSameInstantDoNotSplitTheVotes) {
  Cluster cluster(3);
  cluster.Elect(1);
  cluster.Crash(1);
  cluster.wire().clear();
  const uint32_t lease = cluster.Node(2).options.election_ticks;
  for (uint64_t id : {2, 3}) {
    for (uint32_t i = 0; i < lease && cluster[id].role() == Role::kFollower; ++i) {
      cluster.Tick(id);
    }
  }
  cluster.wire().clear();
  for (uint64_t id : {3, 2}) {
    cluster[id].Campaign();
    cluster.Pump(id);
  }
  cluster.Deliver();
  EXPECT_EQ(cluster[2].role(), Role::kLeader);
  EXPECT_EQ(cluster[2].term(), Term(3));
}

// Nor do their voters: of four that are left, one hears node 2 first and one node 3.
TEST(Election, AVoterThatTwoAskIsForOneOfThem) {
  Cluster cluster(5);
  cluster.Elect(1);
  cluster.Crash(1);
  for (uint64_t id = 2; id <= 5; ++id) {
    cluster.Tick(id, cluster.Node(id).options.election_ticks);
  }
  cluster.wire().clear();
  for (uint64_t id : {3, 2}) {
    cluster[id].Campaign();
    cluster.Pump(id);
  }
  do {
    std::stable_partition(cluster.wire().begin(), cluster.wire().end(), [](const Message& m) {
      return m.from == NodeId(2) && m.to == NodeId(5);
    });
  } while (cluster.DeliverOne());
  EXPECT_EQ(cluster[2].role(), Role::kLeader);
}

// The first to ask is refused by a voter that heard the leader a moment later. Whatever the
// timeouts are, the outage is then that moment longer, and not another timeout.
TEST(Election, ARefusedPreVoteIsRepeatedSoon) {
  for (uint64_t seed = 1; seed <= 300; ++seed) {
    Cluster cluster(3, 0, [seed](Options& options) { options.seed = seed; });
    cluster.Elect(1);
    const uint32_t lease = cluster.Node(2).options.election_ticks;
    const uint32_t heartbeat = cluster.Node(2).options.heartbeat_ticks;
    cluster.CutLink(1, 2);
    for (uint32_t i = 0; i < heartbeat; ++i) {
      cluster.TickAll(1);  // node 3 alone hears the last heartbeat
    }
    cluster.Crash(1);
    cluster.wire().clear();
    uint32_t asked_at = 0;
    uint32_t ticks = 0;
    while (cluster[2].role() != Role::kLeader && cluster[3].role() != Role::kLeader) {
      ASSERT_LT(++ticks, 4 * lease) << "seed " << seed;
      cluster.Tick(2);
      cluster.Tick(3);
      cluster.Deliver();
      const bool asked =
          cluster[2].metrics().pre_votes_started + cluster[3].metrics().pre_votes_started > 0;
      asked_at = asked_at == 0 && asked ? ticks : asked_at;
    }
    EXPECT_LE(ticks - asked_at, 4 * heartbeat) << "seed " << seed;
  }
}

TEST(Election, PreferredNodeTakesOver) {
  Cluster cluster(3, 0, [](Options& options) {
    options.priority_transfer = true;
    options.priority = options.id == NodeId(3) ? 9 : 8;
  });
  cluster.Elect(1);
  cluster.TickAll(60);
  EXPECT_EQ(cluster[3].role(), Role::kLeader);
}

TEST(Election, LessPreferredNodeCampaignsLater) {
  Cluster cluster(3, 0,
                  [](Options& options) { options.priority = options.id.value() == 2 ? 0 : 8; });
  for (int i = 0; i < 25; ++i) {
    cluster.Tick(2);
  }
  EXPECT_EQ(cluster[2].metrics().pre_votes_started, 0U);  // 10 to 19 ticks, and 16 more
  cluster.Tick(2, 15);
  EXPECT_EQ(cluster[2].metrics().pre_votes_started, 1U);
}

// Without pre-vote a node that lags behind, and does not know the others' newest member, asks for
// votes in ever new terms. A member that waits longer by its priority must get its turn.
TEST(Election, ANodeOfLowPriorityCatchesUpWithTheTermsOfALaggard) {
  for (uint64_t seed = 1; seed <= 50; ++seed) {
    Cluster cluster(3, 0, [seed](Options& options) {
      options.seed = seed;
      options.pre_vote = false;
      options.priority_transfer = false;
      options.priority = options.id == NodeId(3) ? 0 : 8;
    });
    cluster.Elect(3);
    cluster.Crash(1);
    cluster.CutLink(3, 2);
    cluster.Commit(3, "what 2 lacks");
    cluster.Heal();
    cluster.Restart(3);
    // As if node 3 had been added by what node 2 has not heard.
    auto forget = [](const Message& m) {
      return m.from == NodeId(2) && m.kind == MessageKind::kVote;
    };
    int ticks = 0;
    for (; cluster[3].role() != Role::kLeader && ticks < 300; ++ticks) {
      for (uint64_t id : {2, 3}) {
        cluster.Tick(id);
        cluster.Drop(forget);
      }
      cluster.Deliver();
    }
    EXPECT_LT(ticks, 300) << seed;
  }
}

TEST(Election, WitnessLeadsOnlyUntilADataNodeCan) {
  Configuration configuration = Voters({1, 2, 3});
  configuration.witnesses = {NodeId(3)};
  Cluster cluster(configuration, 3, [](Options& options) { options.priority_transfer = true; });
  cluster.Elect(1);
  // Node 2 misses an entry that the witness has; then the leader dies.
  cluster.Isolate(2);
  cluster.Commit(1, "only the witness has it");
  cluster.Crash(1);
  cluster.Heal();
  for (int i = 0; i < 200 && cluster[2].role() != Role::kLeader; ++i) {
    cluster.Tick(2);
    cluster.Tick(3);
    cluster.Deliver();
  }
  EXPECT_EQ(cluster[2].role(), Role::kLeader);
  EXPECT_EQ(cluster[3].metrics().elections_won, 1U);
  EXPECT_EQ(cluster.Node(2).applied.at(2).data, "only the witness has it");
}

// Pre-vote and check-quorum together must not lock out a node whose term ran ahead (etcd #8334).
TEST(Election, NodeAheadInTermComesBack) {
  Cluster cluster(3);
  cluster.Elect(1);
  cluster.Isolate(3);
  Message m;
  m.kind = MessageKind::kHeartbeatReply;
  m.from = NodeId(2);
  m.to = NodeId(3);
  m.term = Term(50);
  cluster[3].Step(m);
  cluster.Pump(3);
  ASSERT_EQ(cluster[3].term(), Term(50));
  cluster.Heal();
  cluster.TickAll(80);
  NodeId leader = cluster[3].leader();
  EXPECT_TRUE(leader);
  EXPECT_EQ(cluster[leader.value()].role(), Role::kLeader);
  EXPECT_GT(cluster[leader.value()].term(), Term(50));
}

// Two halves that meet in one node (openraft #2080).
TEST(Election, BridgeElectsOneWorkingLeader) {
  for (uint64_t seed = 1; seed <= 50; ++seed) {
    Cluster cluster(5, 0, [seed](Options& options) { options.seed = seed; });
    cluster.Elect(1);
    for (uint64_t a : {1, 2}) {
      for (uint64_t b : {4, 5}) {
        cluster.CutLink(a, b);
        cluster.CutLink(b, a);
      }
    }
    cluster.TickAll(100);
    int leaders = 0;
    for (uint64_t id = 1; id <= 5; ++id) {
      if (cluster[id].role() == Role::kLeader) {
        ++leaders;
        Index before = cluster[id].log().commit();
        if (cluster[id].Propose(EntryType::kCommand, "x").ok()) {
          cluster.Pump(id);
          cluster.TickAll(4);
        }
        EXPECT_GT(cluster[id].log().commit(), before) << seed;
      }
    }
    EXPECT_EQ(leaders, 1) << seed;
  }
}

// A leader that nobody can answer (old-raft-rs #27): it must not keep the others quiet for ever.
TEST(Election, OneWayLeaderIsReplaced) {
  Cluster cluster(3);
  cluster.Elect(1);
  cluster.CutLink(2, 1);
  cluster.CutLink(3, 1);
  cluster.TickAll(100);
  EXPECT_NE(cluster[1].role(), Role::kLeader);
  EXPECT_TRUE(cluster[2].role() == Role::kLeader || cluster[3].role() == Role::kLeader);
}

TEST(Election, TwoLeadersInOneTermStopTheNodeThatSeesThem) {
  Cluster cluster(3);
  cluster.Elect(1);
  Message m;
  m.kind = MessageKind::kHeartbeat;
  m.from = NodeId(2);
  m.to = NodeId(3);
  m.term = cluster[3].term();
  cluster[3].Step(m);
  EXPECT_EQ(cluster[3].fatal().sqlstate(), kErrBroken);
  EXPECT_TRUE(cluster[3].TakeOutput().empty());
}

TEST(Retune, AFollowerWaitsForTheNewTimeout) {
  for (const uint32_t ticks : {6U, 200U}) {
    Cluster cluster(3);
    cluster.Elect(1);
    Options options = cluster[2].options();
    options.election_ticks = ticks;
    options.election_ticks_max = ticks + 1;
    cluster[2].Retune(options);
    cluster.Isolate(2);
    cluster.Tick(2, ticks - 1);
    EXPECT_EQ(cluster[2].role(), Role::kFollower);
    cluster.Tick(2);
    EXPECT_EQ(cluster[2].role(), Role::kPreCandidate);
  }
}

TEST(Retune, TheLeaderStaysThroughAMuchShorterTimeout) {
  Cluster cluster(3, 0, [](Options& options) {
    options.election_ticks = 80;
    options.heartbeat_ticks = 40;
  });
  cluster.Elect(1);
  const Term term = cluster[1].term();
  for (int tick = 0; tick < 300; ++tick) {
    for (uint64_t id = 1; tick == 135 && id <= 3; ++id) {
      Options options = cluster[id].options();
      options.election_ticks = 8;
      options.heartbeat_ticks = 4;
      cluster[id].Retune(options);
    }
    cluster.TickAll(1);
    cluster.Deliver();
  }
  EXPECT_EQ(cluster[1].role(), Role::kLeader);
  EXPECT_EQ(cluster[1].term(), term);
}

}  // namespace
}  // namespace pgquorum::raft::test
