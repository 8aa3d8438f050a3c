#include "router/locality.h"

#include <gtest/gtest.h>

#include <array>

#include "router/balancer.h"

namespace pgquorum::router {
namespace {

constexpr std::size_t kNodes = 4;
using PerNode = std::array<int, kNodes>;

// Four routers, which see each other's counts a tick late.
class LocalityTest : public testing::Test {
 protected:
  LocalityTest() {
    topology_.mode = BalanceMode::kWeighted;
    for (uint64_t id = 1; id <= kNodes; ++id) {
      topology_.nodes.emplace_back().id = id;
      topology_.nodes.back().takes_reads = true;
    }
  }

  // Checks the requests of a tick when the rates have lasted for half a minute.
  void Expect(const PerNode& rates, const PerNode& served, int passed_on) {
    for (int tick = 0; tick < 600; ++tick) {
      served_ = {};
      passed_on_ = 0;
      for (std::size_t node = 0; node < kNodes; ++node) {
        Route(node, rates.at(node));
        loads_.at(node).Sample(totals_.at(node) += static_cast<uint64_t>(rates.at(node)));
      }
    }
    for (std::size_t node = 0; node < kNodes; ++node) {
      EXPECT_NEAR(served_.at(node), served.at(node), 2) << node;
    }
    EXPECT_NEAR(passed_on_, passed_on, passed_on == 0 ? 0 : 2);
  }

  void Route(std::size_t router, int count) {
    std::array<Candidate, kNodes> candidates;
    for (std::size_t node = 0; node < kNodes; ++node) {
      candidates.at(node).node = &topology_.nodes[node];
      candidates.at(node).own = node == router;
      candidates.at(node).offered = loads_.at(node).requests();
    }
    ReadRequest request;
    request.with_primary = true;
    for (int i = 0; i < count; ++i) {
      const uint64_t node = balancers_.at(router).Choose(topology_, candidates, request)->id - 1;
      ++served_.at(node);
      passed_on_ += node == router ? 0 : 1;
    }
  }

  Topology topology_;
  std::array<Balancer, kNodes> balancers_;
  std::array<OfferedLoad, kNodes> loads_;
  std::array<uint64_t, kNodes> totals_ = {};
  PerNode served_ = {};
  int passed_on_ = 0;
};

TEST_F(LocalityTest, OnlyASurplusLeavesItsNodeAsTheLoadShifts) {
  Expect({40, 42, 38, 40}, {40, 42, 38, 40}, 0);
  Expect({80, 60, 20, 0}, {40, 40, 40, 40}, 60);
  Expect({0, 0, 0, 160}, {40, 40, 40, 40}, 120);
}

TEST(OfferedLoad, TheServerSaysWhetherItIsCounted) {
  OfferedLoad load;
  load.Sample(std::nullopt);  // release 0.2.0
  EXPECT_FALSE(load.is_counted());
  load.Sample(0);  // Cache Fusion
  EXPECT_FALSE(load.is_counted());
  load.Sample(5000);  // from an earlier time in which standbys coordinated
  EXPECT_TRUE(load.is_counted());
  load.Sample(5007);
  EXPECT_EQ(load.requests(), 7);
}

TEST_F(LocalityTest, WeightsHold) {
  topology_.nodes[0].weight = 5;
  Expect({40, 40, 40, 40}, {100, 20, 20, 20}, 60);
}

TEST_F(LocalityTest, TheRouterOfANodeThatDoesNotQualifySpreadsEvenly) {
  topology_.nodes[0].takes_reads = false;
  Expect({30, 30, 30, 30}, {0, 40, 40, 40}, 30);
}

TEST(OfferedLoadTest, NeitherAFirstCountNorARestartIsLoad) {
  OfferedLoad load;
  load.Sample(1000);
  load.Sample(10);
  load.Sample(std::nullopt);
  load.Sample(5000);
  load.Sample(5007);
  EXPECT_EQ(load.requests(), 7);
}

}  // namespace
}  // namespace pgquorum::router
