// What a member's report says about pgquorum.virtual_ip.
#pragma once

#include <string>
#include <string_view>

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/report.h"

namespace pgquorum::failover {

// Its value is one of the two states, or the problem.
inline constexpr char kVirtualIpTopic[] = "virtual_ip";
inline constexpr std::string_view kHoldingState = "holding";
inline constexpr std::string_view kReadyState = "ready";

bool MayHoldVirtualIp(const ClusterState& cluster, NodeId node);

// Why the member cannot hold the addresses; empty if it can or need not.
std::string VirtualIpProblem(const ClusterState& cluster, const NodeReport& report);

}  // namespace pgquorum::failover

#include "base/pure.h"
