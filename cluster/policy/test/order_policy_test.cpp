#include "cluster/policy/order_policy.h"

#include <gtest/gtest.h>

#include "base/random.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/test/coordinator_fixture.h"

namespace pgquorum::consensus {
namespace {

using namespace failover;

constexpr int64_t kSecondUs = 1'000'000;
constexpr BootId kBootOfB{22};

struct Orders : Bench {
  int64_t wall_us = 1000 * kSecondUs;

  OrderInputs On(NodeId self) const { return {log.state, peers, raft.voters, self, now, wall_us}; }
  void Give(Order::Kind kind, NodeId node) {
    Order order;
    order.kind = kind;
    order.node = node;
    order.id = RequestId(42);
    order.due_us = wall_us + 10 * kSecondUs;
    order.epoch = log.epoch();
    order.boot = kind == Order::Kind::kStop ? kBootOfB : BootId();
    ASSERT_TRUE(log.Apply(StoreOrder(order)).status.ok());
  }
  bool Take(const OrderStep& step) { return step && log.Apply(*step).status.ok(); }
  Order Find(Order::Kind kind, NodeId node = {}) const {
    return FindOrder(log.state, kind, node).value_or(Order());
  }
  Order Schedule() const { return Find(Order::Kind::kSwitchover); }
  void Promote(NodeId node, Reason reason, RequestId request = {}) {
    log.Apply(Revoke{log.epoch(), reason, request});
    log.Apply(log.AppointmentOf(node, {kA, kB, kC}, 1));
    log.SettleIt();
    for (NodeId each : {kA, kB, kC}) {
      Report(each);
    }
  }
};

TEST(Switchover, ATargetThatIsDownIsCalledSoAfterItLeftTheVoters) {
  Orders b;
  b.log.RevokeIt();
  b.log.Apply(b.log.AppointmentOf(kA, {kA, kB}, 1));
  b.log.SettleIt();
  EXPECT_EQ(CheckSwitchover(b.On(kB), kC).status().detail(), "node node3 is not a voter");
  b.Kill(kC);
  EXPECT_EQ(CheckSwitchover(b.On(kB), kC).status().detail(),
            "node node3 does not answer: it is down or cut off");
}

TEST(Schedule, WaitsForItsTimeAndForAFitTarget) {
  Orders b;
  b.Give(Order::Kind::kSwitchover, kC);
  EXPECT_FALSE(NextScheduleStep(b.On(kA)));
  b.wall_us += 10 * kSecondUs;
  b.Kill(kC);
  EXPECT_FALSE(NextScheduleStep(b.On(kA)));
  b.Promote(kB, Reason::kHeartbeatsMissed);
  ASSERT_TRUE(b.Take(NextScheduleStep(b.On(kB))));
  ASSERT_TRUE(b.Take(NextScheduleStep(b.On(kC))));
  EXPECT_EQ(b.log.state.PendingRequest()->verb.target, kC);
  EXPECT_FALSE(NextScheduleStep(b.On(kA)));
  b.Promote(kC, Reason::kSwitchover, RequestId(42));
  ASSERT_TRUE(b.Take(NextScheduleStep(b.On(kC))));
  EXPECT_EQ(b.Schedule().state, Order::State::kSucceeded);
}

TEST(Schedule, IsDroppedWithAReasonAfterItsWindow) {
  Orders b;
  b.Give(Order::Kind::kSwitchover, kC);
  b.wall_us += 71 * kSecondUs;
  Orders down = b;
  ASSERT_TRUE(b.Take(NextScheduleStep(b.On(kA))));
  EXPECT_EQ(b.Schedule().state, Order::State::kMissed);
  EXPECT_TRUE(b.log.state.requests().empty());
  down.Kill(kC);
  ASSERT_TRUE(down.Take(NextScheduleStep(down.On(kA))));
  EXPECT_EQ(down.Schedule().detail,
            "dropped 61 s after its time: node node3 does not answer: it is down or cut off");
}

// Former leaders' steps arrive late, twice or never, among a cancellation and failovers.
TEST(Schedule, RunsAtMostOnceAndNeverAfterACancellation) {
  int ran = 0;
  int canceled = 0;
  for (uint64_t seed = 1; seed <= 300; ++seed) {
    Random random(seed);
    Orders b;
    b.Give(Order::Kind::kSwitchover, NodeId());
    const PutRecord cancel = RemoveOrder(b.Schedule());
    b.wall_us += 10 * kSecondUs;
    std::vector<Command> sent;
    int requests = 0;
    bool gone = false;
    for (int i = 0; i < 40; ++i) {
      const uint64_t what = random.Next() % 10;
      if (const OrderStep step = NextScheduleStep(b.On(kA)); step && what < 4) {
        sent.push_back(*step);
      } else if (what < 8 && !sent.empty()) {
        const Command command = sent[random.Next() % sent.size()];
        requests += b.Take(command) && std::holds_alternative<RequestFailover>(command) ? 1 : 0;
      } else if (what == 8) {
        b.Promote(NodeId(1 + random.Next() % 3), Reason::kHeartbeatsMissed);
      } else if (what == 9) {
        gone = gone || b.Take(cancel);
      }
    }
    ASSERT_LE(requests, gone ? 0 : 1) << "seed " << seed;
    ran += requests;
    canceled += gone ? 1 : 0;
  }
  EXPECT_GT(ran, 0);
  EXPECT_GT(canceled, 0);
}

TEST(Drain, APrimaryTriesOneSwitchover) {
  Orders b;
  b.Give(Order::Kind::kDrain, kA);
  ASSERT_TRUE(b.Take(NextDrainStep(b.On(kA))));
  EXPECT_FALSE(NextDrainStep(b.On(kA)));
  Orders failed = b;
  b.Promote(kB, Reason::kSwitchover, RequestId(42));
  EXPECT_FALSE(NextDrainStep(b.On(kA)));
  EXPECT_TRUE(IsDrained(b.log.state, kA));
  failed.log.Apply(FinishRequest{RequestId(42), RequestOutcome::kFailed, "timed out"});
  ASSERT_TRUE(failed.Take(NextDrainStep(failed.On(kA))));
  EXPECT_FALSE(IsDrained(failed.log.state, kA));
}

TEST(Stop, TheNodeChecksAgainAndObeysOnce) {
  Orders b;
  b.Give(Order::Kind::kStop, kB);
  Orders alone = b;
  Orders late = b;
  ASSERT_TRUE(b.Take(NextStopStep(b.On(kB), kBootOfB)));
  EXPECT_TRUE(MustStop(b.log.state, kB, kBootOfB));
  EXPECT_EQ(WhyNotStop(b.On(kA), kC), "node node2 is being stopped");
  EXPECT_FALSE(MustStop(b.log.state, kB, BootId(99))) << "after its next start";
  b.log.RevokeIt();
  EXPECT_FALSE(MustStop(b.log.state, kB, kBootOfB)) << "a failover needs it";

  alone.Kill(kC);
  late.wall_us += 11 * kSecondUs;
  for (Orders* each : {&alone, &late}) {
    ASSERT_TRUE(each->Take(NextStopStep(each->On(kB), kBootOfB)));
    EXPECT_EQ(each->Find(Order::Kind::kStop).state, Order::State::kFailed);
  }
}

TEST(Reinitialize, NeverThePrimaryNorWithoutOne) {
  Orders b;
  EXPECT_EQ(WhyNotReinitialize(b.On(kC), kB), "");
  EXPECT_EQ(WhyNotReinitialize(b.On(kC), kA), "it is the primary");
  b.Give(Order::Kind::kReinitialize, kB);
  b.Kill(kA);
  EXPECT_NE(WhyNotReinitialize(b.On(kC), kB).find("only copy"), std::string::npos);
  EXPECT_FALSE(NextReinitializeStep(b.On(kB), kBootOfB, {}));
  b.Promote(kB, Reason::kPostmasterGone);
  ASSERT_TRUE(b.Take(NextReinitializeStep(b.On(kB), kBootOfB, {})));
  EXPECT_EQ(b.Find(Order::Kind::kReinitialize, kB).detail, "it has become the primary");
}

TEST(Reinitialize, EndsWithTheOutcomeOfTheBaseBackup) {
  Orders b;
  b.Give(Order::Kind::kReinitialize, kB);
  // The base backup that this start came from is not the one that is asked for.
  ASSERT_TRUE(b.Take(NextReinitializeStep(b.On(kB), kBootOfB, {true})));
  EXPECT_TRUE(MustReinitialize(b.log.state, kB, kBootOfB));
  EXPECT_FALSE(NextReinitializeStep(b.On(kB), kBootOfB, {true}));
  const auto after = [b](const LastRepair& repair) {
    Orders next = b;
    next.Take(NextReinitializeStep(next.On(kB), BootId(99), repair));
    return next.Find(Order::Kind::kReinitialize, kB);
  };
  EXPECT_EQ(after({true}).state, Order::State::kSucceeded);
  EXPECT_EQ(after({false, "disk full"}).detail, "disk full");
  EXPECT_EQ(after({}).boot, BootId(99)) << "a restart for another reason";
}

TEST(Trigger, SwitchesOverOrForcesButNeverStrandsTheCluster) {
  Orders b;
  EXPECT_EQ(CheckTrigger(b.On(kB)).value(), RequestKind::kSwitchover);
  EXPECT_EQ(CheckTrigger(b.On(kA)).status().detail(), "node node1 is the primary");
  b.Kill(kA);
  EXPECT_EQ(CheckTrigger(b.On(kB)).value(), RequestKind::kForceFailover);
  b.Kill(kC);
  EXPECT_EQ(CheckTrigger(b.On(kB)).status().detail(), "too few voters answer");
}

}  // namespace
}  // namespace pgquorum::consensus
