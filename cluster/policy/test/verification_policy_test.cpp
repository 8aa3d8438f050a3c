#include "cluster/policy/verification_policy.h"

#include <gtest/gtest.h>

#include "cluster/failover/test/coordinator_fixture.h"

namespace pgquorum::consensus {
namespace {

using namespace failover;

struct Verified : Bench {
  static constexpr int64_t kHourUs = 3'600'000'000;

  OrderInputs At(int64_t day, int64_t hour) const {
    return {log.state, peers, raft.voters, kB, now, (day * 24 + hour) * kHourUs};
  }
  std::string Failing() const {
    std::string names;
    for (const FailoverCheck& check : VerifyFailover(At(0, 0))) {
      names += check.problem.empty() ? "" : check.name;
    }
    return names;
  }
};

TEST(Verification, EachFaultFailsItsCheck) {
  Verified cluster;
  cluster.peers[kA].report->clients_admitted = true;
  EXPECT_EQ(cluster.Failing(), "");
  for (const auto& [node, fact, check] :
       {std::tuple(kA, &NodeReport::list_confirmed, "primary_commits"),
        std::tuple(kA, &NodeReport::listener_ok, "clients_admitted"),
        std::tuple(kC, &NodeReport::gate_open, "single_writer"),
        std::tuple(kC, &NodeReport::receiver_running, "standbys_follow")}) {
    bool& value = (*cluster.peers[node].report).*fact;
    value = !value;
    EXPECT_EQ(cluster.Failing(), check);
    value = !value;
  }
}

TEST(Verification, ADrillWaitsForItsDayItsHourAndAllNodes) {
  Verified cluster;
  EXPECT_FALSE(DrillTarget(cluster.At(27, 4)));
  ASSERT_TRUE(cluster.log.Apply(SetSetting{"pgquorum.switchover_drill", "node"}).status.ok());
  EXPECT_EQ(DrillTarget(cluster.At(27, 4)), kB);
  EXPECT_FALSE(DrillTarget(cluster.At(26, 4)));
  EXPECT_FALSE(DrillTarget(cluster.At(27, 3)));
  EXPECT_FALSE(DrillTarget(cluster.At(27, 5)));

  Order failed;
  failed.kind = Order::Kind::kSwitchover;
  failed.state = Order::State::kFailed;
  failed.due_us = cluster.At(27, 4).wall_us;
  ASSERT_TRUE(cluster.log.Apply(StoreOrder(failed)).status.ok());
  EXPECT_FALSE(DrillTarget(cluster.At(27, 4)));
  EXPECT_EQ(DrillTarget(cluster.At(28, 4)), kB);
  cluster.peers[kC].connected = false;
  EXPECT_FALSE(DrillTarget(cluster.At(28, 4)));
}

}  // namespace
}  // namespace pgquorum::consensus
