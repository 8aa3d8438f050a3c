// The health checks of load balancers and orchestrators: whether this node belongs in a pool.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"
#include "monitoring/http/node.h"

namespace pgquorum::http {

enum class Probe {
  kNone,  // always passes
  kPrimary,
  kStandbyLeader,
  kReplica,
  kReadOnly,
  kSync,
  kReadOnlySync,
  kAsync,
  kHealth,
  kLiveness,
  kReadiness,
};

// Decoded names and values of the query string.
using Parameters = std::vector<std::pair<std::string, std::string>>;

struct Filter {
  std::optional<uint64_t> max_lag_bytes;
  bool by_received_wal = false;  // mode=write
  bool must_stream = false;
  std::map<std::string, std::string> tags;
};

// 22023 for a bad value. Unknown names are left alone, as Patroni does: proxies add their own.
Result<Filter> ParseFilter(const Parameters& parameters);

// Why the probe fails; empty if it passes.
std::string WhyNot(Probe probe, const Node& node, const Filter& filter = {});

inline bool IsPrimary(const Node& node) {
  return WhyNot(Probe::kPrimary, node).empty();
}

struct Verdict {
  std::string_view status;  // healthy, degraded, drained, fenced or unhealthy
  std::string reason;
};
Verdict JudgeNode(const Node& node);

}  // namespace pgquorum::http

#include "base/pure.h"
