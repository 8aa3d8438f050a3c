#include <gtest/gtest.h>

#include <array>

#include "cluster/stats/exposition.h"
#include "cluster/stats/health_score.h"
#include "cluster/stats/lag_tracker.h"
#include "cluster/stats/latency.h"
#include "cluster/stats/rate.h"

#include "base/pure.h"

namespace pgquorum::stats {
namespace {

NodeStats LargeNode() {
  constexpr int64_t kPetabyte = int64_t{1} << 50;
  NodeStats stats;
  stats.cpu_permille = 0;
  stats.disk_total_bytes = kPetabyte;
  stats.receive_lag_ms = 128;
  stats.link_count = kMaxLinks;
  stats.link_slots.fill({1000, true, 3'000'000, 2'000'000, 4'000'000});
  stats.memory.components.fill({kPetabyte, kPetabyte, 1 << 30, 1 << 30});
  return stats;
}

TEST(NodeStatsCodec, RoundTripFitsIntoGossip) {
  const std::string bytes = Encode(LargeNode());
  EXPECT_EQ(DecodeNodeStats(bytes), LargeNode());
  EXPECT_LT(bytes.size(), 1024 - 20 * 8) << "with room for the largest scalars";
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(DecodeNodeStats(bytes.substr(0, size))) << size;
  }
}

TEST(NodeStatsCodec, ListsOfOtherVersionsMayBeShorterOrLonger) {
  // One scalar, a link of six numbers, no component, and a byte more.
  const std::string bytes = {1, 1, 43, 1, 6, 3, 2, 8, 8, 8, 99, 0, 99};
  NodeStats expected;
  expected.cpu_permille = 42;
  expected.link_slots[expected.link_count++] = {2, true, 7, 7, 7};
  EXPECT_EQ(DecodeNodeStats(bytes), expected);
}

TEST(Bounds, CachesDoNotCountAsFull) {
  NodeStats stats;
  EXPECT_EQ(FullestBoundPercent(stats), kUnknown);
  stats.memory[Component::kFusionCache] = {100, 100};
  stats.memory[Component::kRecords] = {.entries = 85, .limit_entries = 100};
  EXPECT_EQ(FullestBoundPercent(stats), 85);
}

TEST(HealthScore, FollowsTheDocumentedFormula) {
  EXPECT_EQ(Score({100, 0, 0, 0, 0}), 30);
  EXPECT_EQ(Score({0, 100, 0, 0, 0}), 20);
  EXPECT_EQ(Score({0, 0, 100, 0, 0}), 20);
  EXPECT_EQ(Score({0, 0, 0, 100, 0}), 15);
  EXPECT_EQ(Score({0, 0, 0, 0, 100}), 15);
  EXPECT_EQ(Score({.network = 100, .replication = 50}), 75);
  EXPECT_EQ(Score({}), kUnknown);
}

TEST(HealthScore, PartsFallBetweenTheirThresholds) {
  NodeStats stats;
  EXPECT_EQ(JudgeResources(stats), (HealthParts{.network = 100}));
  stats.cpu_permille = 800;
  stats.memory_used_bytes = 70;
  stats.disk_used_bytes = 90;
  stats.memory_limit_bytes = stats.disk_total_bytes = 100;
  stats.link_slots = {{{2, true, 1, 260'000}, {3, false}}};
  stats.link_count = 2;
  EXPECT_EQ(JudgeResources(stats), (HealthParts{50, 100, 20, 25}));
}

TEST(Rate, ForgetsTheOldAndStartsAnewWhenTheCounterFalls) {
  Rate rate;
  EXPECT_EQ(rate.Update(0, 0), kUnknown);
  EXPECT_EQ(rate.Update(kSecondNs, 100), 100);
  EXPECT_EQ(rate.Update(10 * kSecondNs, 100), 10);
  EXPECT_EQ(rate.Update(11 * kSecondNs, 100), 0);
  EXPECT_EQ(rate.Update(12 * kSecondNs, 5), kUnknown);
}

TEST(Latency, QuantilesAreWithinTheirError) {
  for (uint64_t us = 1; us < 10'000'000'000; us += us / 7 + 1) {
    LatencyCounts counts;
    ++counts.buckets[LatencyBucket(us)];
    const auto exact = static_cast<double>(us);
    ASSERT_NEAR(static_cast<double>(counts.QuantileUs(0.5)), exact, exact / 16);
    ASSERT_EQ(counts.CountBelow(1024), us < 1024 ? 1U : 0U);
  }
  EXPECT_EQ(LatencyBucket(UINT64_MAX), kLatencyBuckets - 1);
}

TEST(Latency, TheWindowHoldsAMinute) {
  LatencyWindow window;
  LatencyCounts total;
  window.Update(0, total);
  total.buckets[2] = 95;
  total.buckets[7] = 5;
  for (int64_t second = 1; second < 60; ++second) {
    const LatencyCounts recent = window.Update(second * kSecondNs, total);
    ASSERT_EQ(recent.QuantileUs(0.95), 2);
    ASSERT_EQ(recent.QuantileUs(0.99), 7);
  }
  EXPECT_EQ(window.Update(60 * kSecondNs, total).QuantileUs(0.5), kUnknown);
}

TEST(LagTracker, CountsFromTheFirstWalThatIsMissing) {
  LagTracker lag;
  lag.NotePrimary(1 * kSecondNs, 100);
  lag.NotePrimary(2 * kSecondNs, 200);
  lag.NotePrimary(3 * kSecondNs, 200);
  EXPECT_EQ(lag.LagMs(9 * kSecondNs, 99), 8000);
  EXPECT_EQ(lag.LagMs(9 * kSecondNs, 100), 7000);
  EXPECT_EQ(lag.LagMs(9 * kSecondNs, 200), 0);
  lag.NotePrimary(4 * kSecondNs, 150);
  EXPECT_EQ(lag.LagMs(9 * kSecondNs, 150), 0) << "what a former primary had is not missing";
}

TEST(LagTracker, IsBoundedAndKeepsTheOldestSample) {
  LagTracker lag;
  for (int64_t second = 1; second <= 100'000; ++second) {
    lag.NotePrimary(second * kSecondNs, static_cast<uint64_t>(second));
  }
  EXPECT_LE(lag.size(), LagTracker::kMaxSamples);
  EXPECT_EQ(lag.LagMs(100'001 * kSecondNs, 0), 100'000'000);
  lag.Forget(100'000);
  EXPECT_EQ(lag.size(), 0U);
}

TEST(Exposition, EscapesLabelsAndLeavesOutTheUnknown) {
  Exposition page({{"cluster", "a\"b\\c\nd"}, {"node", ""}});
  page.Begin("m", MetricType::kGauge, "two\nlines");
  page.Add(kUnknown);
  page.Add(1'700'000'000.25, {{"db", "\xC3\xA4\xE4\xED\xA0\x80"}});
  EXPECT_EQ(std::move(page).Take(),
            "# HELP m two\\nlines\n# TYPE m gauge\n"
            "m{cluster=\"a\\\"b\\\\c\\nd\",db=\"\u00E4\uFFFD\uFFFD\uFFFD\uFFFD\"} 1700000000.25\n");
}

TEST(Exposition, WritesHistograms) {
  Exposition page({});
  page.Begin("h", MetricType::kHistogram, "x");
  page.AddHistogram(std::array{Bucket{0.000064, 2}}, 3, 0.5);
  EXPECT_EQ(std::move(page).Take(),
            "# HELP h x\n# TYPE h histogram\nh_bucket{le=\"0.000064\"} 2\n"
            "h_bucket{le=\"+Inf\"} 3\nh_sum 0.5\nh_count 3\n");
}

}  // namespace
}  // namespace pgquorum::stats
