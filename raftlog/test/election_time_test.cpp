// How long an election takes when the survivors' logs, ticks and delays all differ.
#include <algorithm>
#include <map>
#include <utility>

#include <gtest/gtest.h>

#include "base/random.h"
#include "raftlog/test/testkit.h"

namespace pgquorum::raft::test {
namespace {

constexpr uint64_t kTickMs = 25;
constexpr uint32_t kHeartbeatTicks = 4;
constexpr uint32_t kElectionTicks = 40;
constexpr uint64_t kGiveUpMs = 20'000;

struct Failure {
  uint64_t voters = 0;
  uint64_t lost = 0;  // nodes 1 … lost; node 1 leads
  bool reported = false;
};

// The leader's last entry reaches only some.
void Inject(const Failure& failure, Cluster& cluster, Random& random) {
  cluster.Elect(1);
  for (uint64_t id = 2; id <= failure.voters; ++id) {
    if (random.Below(2) == 0) {
      cluster.CutLink(1, id);
    }
  }
  cluster.Commit(1, "last");
  for (uint64_t id = 1; id <= failure.voters; ++id) {
    if (id <= failure.lost) {
      cluster.Crash(id);
      cluster.Isolate(id);
    } else if (failure.reported) {
      cluster[id].ReportPeerDead(NodeId(1));
      cluster.Pump(id);
    }
  }
}

uint64_t ElectionMs(const Failure& failure, uint64_t seed) {
  Random random(seed);
  Cluster cluster(failure.voters, 0, [seed](Options& options) {
    options.seed = seed;
    options.heartbeat_ticks = kHeartbeatTicks;
    options.election_ticks = kElectionTicks;
  });
  Inject(failure, cluster, random);
  std::map<uint64_t, uint64_t> tick_phases;
  for (uint64_t id = failure.lost + 1; id <= failure.voters; ++id) {
    tick_phases[id] = random.Below(kTickMs);
  }
  std::multimap<uint64_t, Message> arrivals;
  for (uint64_t now = 0; now < kGiveUpMs; ++now) {
    for (const auto& [id, phase] : tick_phases) {
      if (now % kTickMs == phase) {
        cluster.Tick(id);
      }
      if (cluster[id].role() == Role::kLeader) {
        return now;
      }
    }
    while (auto arrival = arrivals.extract(now)) {
      cluster.wire().push_front(std::move(arrival.mapped()));
      cluster.DeliverOne();
    }
    for (Message& message : std::exchange(cluster.wire(), {})) {
      arrivals.emplace(now + 2 + random.Below(2), std::move(message));
    }
  }
  return kGiveUpMs;
}

uint64_t LongestElectionMs(const Failure& failure) {
  uint64_t longest = 0;
  for (uint64_t seed = 1; seed <= 500; ++seed) {
    longest = std::max(longest, ElectionMs(failure, seed));
  }
  return longest;
}

// Delivers what is under way of `kind` between two nodes, in either direction.
void DeliverBetween(Cluster& cluster, MessageKind kind, uint64_t a, uint64_t b) {
  auto& wire = cluster.wire();
  const auto rest = std::stable_partition(wire.begin(), wire.end(), [&](const Message& m) {
    return m.kind == kind && std::minmax({m.from, m.to}) == std::minmax({NodeId(a), NodeId(b)});
  });
  for (auto count = rest - wire.begin(); count > 0; --count) {
    cluster.DeliverOne();
  }
}

// Of five voters the leader dies. Nodes 3 and 2 both win a pre-vote, and then one vote each.
void SplitTheVote(Cluster& cluster) {
  cluster.Elect(1);
  cluster.Isolate(1);
  for (uint64_t id = 2; id <= 5; ++id) {
    cluster[id].ReportPeerDead(NodeId(1));
    cluster.Pump(id);
  }
  cluster.wire().clear();
  for (const uint64_t candidate : {3U, 2U}) {
    cluster[candidate].Campaign();
    cluster.Pump(candidate);
    for (const uint64_t voter : {4U, 5U}) {
      DeliverBetween(cluster, MessageKind::kPreVote, candidate, voter);
      DeliverBetween(cluster, MessageKind::kPreVoteReply, candidate, voter);
    }
  }
  DeliverBetween(cluster, MessageKind::kVote, 2, 4);
  DeliverBetween(cluster, MessageKind::kVote, 3, 5);
  cluster.Deliver();
}

TEST(ElectionTime, ASplitVoteCostsTwoHeartbeats) {
  for (uint64_t seed = 1; seed <= 50; ++seed) {
    Cluster cluster(5, 0, [seed](Options& options) {
      options.seed = seed;
      options.heartbeat_ticks = kHeartbeatTicks;
      options.election_ticks = kElectionTicks;
    });
    SplitTheVote(cluster);
    ASSERT_EQ(cluster[2].role(), Role::kCandidate);
    ASSERT_EQ(cluster[3].role(), Role::kCandidate);
    ASSERT_EQ(cluster[2].term(), cluster[3].term());
    for (uint32_t tick = 0; tick < 2 * kHeartbeatTicks; ++tick) {
      cluster.TickAll(1);
      cluster.Deliver();
    }
    EXPECT_TRUE(cluster[2].role() == Role::kLeader || cluster[3].role() == Role::kLeader) << seed;
  }
}

TEST(ElectionTime, ABareMajorityNeedsOneTimeout) {
  for (const uint64_t voters : {3U, 4U, 5U, 7U}) {
    EXPECT_LE(LongestElectionMs({.voters = voters, .lost = (voters - 1) / 2}),
              kTickMs * (2 * kElectionTicks + kHeartbeatTicks))
        << voters << " voters";
  }
}

TEST(ElectionTime, ADeadLeaderIsReplacedWithinAHeartbeat) {
  for (uint64_t voters = 3; voters <= 7; ++voters) {
    for (uint64_t lost = 1; 2 * lost < voters; ++lost) {
      EXPECT_LE(LongestElectionMs({.voters = voters, .lost = lost, .reported = true}),
                kTickMs * kHeartbeatTicks)
          << lost << " of " << voters;
    }
  }
}

}  // namespace
}  // namespace pgquorum::raft::test
