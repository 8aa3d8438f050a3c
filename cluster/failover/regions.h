// The regions of a stretched cluster, and what they mean for the quorums
// (docs/design/0051-cluster-pair.md).
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

// A region's record lists node names, so a node that joins again under its name keeps its region.
inline constexpr char kRegionSpace[] = "region";

// The items of a comma-separated list, without the blanks around them.
std::vector<std::string> SplitNames(std::string_view list);

// Empty if the node is in none.
std::string_view RegionOf(const ClusterState& cluster, NodeId node);

// Its place in region_failover_priority, from 1; zero if it is not listed.
std::size_t RegionPriority(const Settings& settings, std::string_view region);

// The functions below see no regions unless ha_mode is multi_region.

// Both are in a region, and not in the same one.
bool IsRemote(const ClusterState& cluster, NodeId primary, NodeId node);

// Lower is preferred as the successor of `primary`: its own region, then by priority.
std::size_t RegionRank(const ClusterState& cluster, NodeId primary, NodeId node);

// The node is a follower on the side that commits of `primary` are not meant to wait for.
bool KeptOutByRegion(const ClusterState& cluster, NodeId primary, NodeId node);

// A voter, or a node that only its region keeps from being one.
bool MaySucceedPrimary(const ClusterState& cluster, NodeId node);

// Commits have come to wait for another region, and must go on doing so whatever fails.
bool NeedsRemoteAck(const ClusterState& cluster);

// No commit is acknowledged before a node of another region has it.
bool WaitsForRemoteRegion(const ClusterState& cluster);

// Two regions of equal size would both stop when either fails. So one member of the remote region
// has no vote in Raft; zero if there is no such tie.
NodeId RaftAbstainer(const ClusterState& cluster);

}  // namespace pgquorum::failover

#include "base/pure.h"
