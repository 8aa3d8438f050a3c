#include "cluster/stats/health_score.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "base/pure.h"

namespace pgquorum::stats {
namespace {

// 100 up to `good`, 0 from `bad` on, linear in between: a server that is used is not less healthy.
struct Ramp {
  double good;
  double bad;

  int32_t operator()(double value) const {
    const double share = std::clamp((bad - value) / (bad - good), 0.0, 1.0);
    return static_cast<int32_t>(value < 0 ? kUnknown : std::lround(100 * share));
  }
};

constexpr Ramp kCpuPermille{600, 1000};
constexpr Ramp kMemoryPercent{70, 95};
constexpr Ramp kDiskPercent{70, 95};
constexpr Ramp kRoundTripUs{20'000, 500'000};
constexpr Ramp kLagMs{1000, 10'000};

int32_t JudgeLinks(std::span<const Link> links) {
  int32_t sum = 0;
  for (const Link& link : links) {
    sum += link.connected ? kRoundTripUs(std::max(0.0, static_cast<double>(link.mean_rtt_us))) : 0;
  }
  return links.empty() ? 100 : sum / static_cast<int32_t>(links.size());
}

}  // namespace

HealthParts JudgeResources(const NodeStats& stats) {
  return {.cpu = kCpuPermille(static_cast<double>(stats.cpu_permille)),
          .memory = kMemoryPercent(Percent(stats.memory_used_bytes, stats.memory_limit_bytes)),
          .disk = kDiskPercent(Percent(stats.disk_used_bytes, stats.disk_total_bytes)),
          .network = JudgeLinks(stats.links())};
}

int32_t JudgeLag(int64_t lag_ms) {
  return kLagMs(static_cast<double>(std::max<int64_t>(lag_ms, 0)));
}

int32_t Score(const HealthParts& parts) {
  int32_t sum = 0;
  int32_t weights = 0;
  for (const auto& [part, weight] :
       {std::pair(parts.cpu, 30), std::pair(parts.memory, 20), std::pair(parts.disk, 20),
        std::pair(parts.network, 15), std::pair(parts.replication, 15)}) {
    if (part >= 0) {
      sum += part * weight;
      weights += weight;
    }
  }
  return weights == 0 ? -1 : (sum + weights / 2) / weights;
}

}  // namespace pgquorum::stats
