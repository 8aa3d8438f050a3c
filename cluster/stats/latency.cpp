#include "cluster/stats/latency.h"

#include <numeric>

#include "cluster/stats/rate.h"

#include "base/pure.h"

namespace pgquorum::stats {
namespace {

constexpr int64_t kReadingInterval = 10 * kSecondNs;
constexpr std::size_t kReadings = 6;

int64_t MiddleOf(std::size_t bucket) {
  if (bucket < kLatencySteps) {
    return static_cast<int64_t>(bucket);
  }
  const std::size_t width = std::size_t{1} << (bucket / kLatencySteps - 1);
  return static_cast<int64_t>((kLatencySteps + bucket % kLatencySteps) * width + width / 2);
}

}  // namespace

uint64_t LatencyCounts::Count() const {
  return std::accumulate(buckets.begin(), buckets.end(), uint64_t{0});
}

uint64_t LatencyCounts::CountBelow(uint64_t bound_us) const {
  return std::accumulate(buckets.begin(), buckets.begin() + LatencyBucket(bound_us), uint64_t{0});
}

int64_t LatencyCounts::QuantileUs(double quantile) const {
  const double rank = quantile * static_cast<double>(Count());
  uint64_t seen = 0;
  for (std::size_t i = 0; i < kLatencyBuckets; ++i) {
    seen += buckets[i];
    if (seen > 0 && static_cast<double>(seen) >= rank) {
      return MiddleOf(i);
    }
  }
  return kUnknown;
}

LatencyCounts LatencyWindow::Update(int64_t now_ns, const LatencyCounts& total) {
  if (readings_.empty() || now_ns - readings_.back().at_ns >= kReadingInterval) {
    readings_.push_back({now_ns, total});
  }
  if (readings_.size() > kReadings) {
    readings_.pop_front();
  }
  const LatencyCounts& before = readings_.front().total;
  LatencyCounts recent = total;
  recent.sum_us -= before.sum_us;
  for (std::size_t i = 0; i < kLatencyBuckets; ++i) {
    recent.buckets[i] -= before.buckets[i];
  }
  return recent;
}

}  // namespace pgquorum::stats
