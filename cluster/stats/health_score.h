// The health score: a weighted mean of five parts (docs/monitor/health.md).
#pragma once

#include <cstdint>

#include "cluster/stats/node_stats.h"

namespace pgquorum::stats {

// Each 0 to 100, or kUnknown.
struct HealthParts {
  int32_t cpu = kUnknown;
  int32_t memory = kUnknown;
  int32_t disk = kUnknown;
  int32_t network = kUnknown;
  int32_t replication = kUnknown;

  bool operator==(const HealthParts&) const = default;
};

// All parts but replication.
HealthParts JudgeResources(const NodeStats& stats);
// Of a standby that streams.
int32_t JudgeLag(int64_t lag_ms);
// Unknown parts are left out; kUnknown if all are.
int32_t Score(const HealthParts& parts);

}  // namespace pgquorum::stats

#include "base/pure.h"
