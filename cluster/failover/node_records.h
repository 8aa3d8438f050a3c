// Records that belong to one member. Their keys begin with its id, which is never used again.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

// A record with the key NodeKey(node) means that the node is fenced, or drained.
inline constexpr char kFenceSpace[] = "fence";
inline constexpr char kDrainSpace[] = "drain";
// Keys are NodeKey(node, tag). Boolean tags are stored as "true" or "false".
inline constexpr char kTagSpace[] = "tag";
// With the key NodeKey(node): the capabilities that the cluster uses and whose modules the node
// lacks, separated by commas.
inline constexpr char kMissingModuleSpace[] = "missing_module";

std::string NodeKey(NodeId node);
std::string NodeKey(NodeId node, std::string_view name);

bool IsFenced(const ClusterState& cluster, NodeId node);
bool IsDrained(const ClusterState& cluster, NodeId node);

// Empty if the node has no such tag.
std::string TagOf(const ClusterState& cluster, NodeId node, std::string_view tag);
std::map<std::string, std::string> TagsOf(const ClusterState& cluster, NodeId node);

// Says which modules the node lacks, although the cluster uses them; empty if there is none.
std::string MissingModules(const ClusterState& cluster, NodeId node);

// Why the node is excluded from promotion, mostly by an administrator; empty if it may be promoted.
std::string WhyExcluded(const ClusterState& cluster, NodeId node);

}  // namespace pgquorum::failover

#include "base/pure.h"
