// The distribution of statement durations: eight buckets for each power of two of microseconds, so
// that a quantile is off by at most 6.25 %.
#pragma once

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <deque>

namespace pgquorum::stats {

inline constexpr std::size_t kLatencySteps = 8;
inline constexpr std::size_t kLatencyBuckets = 32 * kLatencySteps;  // the last: 4.5 hours and more

constexpr std::size_t LatencyBucket(uint64_t duration_us) {
  if (duration_us < kLatencySteps) {
    return duration_us;
  }
  const std::size_t shift = static_cast<std::size_t>(std::bit_width(duration_us / 2)) - 3;
  return std::min(shift * kLatencySteps + (duration_us >> shift), kLatencyBuckets - 1);
}

struct LatencyCounts {
  std::array<uint64_t, kLatencyBuckets> buckets{};
  uint64_t sum_us = 0;

  uint64_t Count() const;
  // `bound_us` is a power of two.
  uint64_t CountBelow(uint64_t bound_us) const;
  // `quantile` is 0 to 1. kUnknown if nothing was counted.
  int64_t QuantileUs(double quantile) const;
};

// What was counted in the last 50 to 60 seconds.
class LatencyWindow {
 public:
  LatencyCounts Update(int64_t now_ns, const LatencyCounts& total);

 private:
  struct Reading {
    int64_t at_ns;
    LatencyCounts total;
  };

  std::deque<Reading> readings_;
};

}  // namespace pgquorum::stats

#include "base/pure.h"
