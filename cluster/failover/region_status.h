// The regions as one node sees them, for people and alerts.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/report.h"

namespace pgquorum::failover {

struct RegionStatus {
  std::string name;  // empty: the members that are in none
  std::vector<std::string> nodes;
  bool home = false;  // it has the node that was appointed last
  bool holds_data = false;
  bool synchronous = false;  // commits wait for other regions, and this is one of them
  uint32_t answering = 0;
  uint32_t streaming = 0;
  NodeId candidate;  // who would get the primary role here
  // Of the standby that is furthest; nothing at home.
  std::optional<TimeNs> lag;
  std::optional<uint64_t> lag_bytes;
  std::string problem;
};

std::vector<RegionStatus> JudgeRegions(const ClusterState& cluster, const PeerViews& peers,
                                       TimeNs now);

}  // namespace pgquorum::failover

#include "base/pure.h"
