#include "cluster/failover/node_records.h"

#include "cluster/failover/fence_records.h"
#include "cluster/failover/regions.h"

#include "base/pure.h"

namespace pgquorum::failover {

std::string NodeKey(NodeId node) {
  return std::to_string(node.value());
}

std::string NodeKey(NodeId node, std::string_view name) {
  return NodeKey(node).append("/").append(name);
}

bool IsFenced(const ClusterState& cluster, NodeId node) {
  return cluster.records().Find(kFenceSpace, NodeKey(node)) != nullptr;
}

bool IsDrained(const ClusterState& cluster, NodeId node) {
  return cluster.records().Find(kDrainSpace, NodeKey(node)) != nullptr;
}

std::string TagOf(const ClusterState& cluster, NodeId node, std::string_view tag) {
  const Record* record = cluster.records().Find(kTagSpace, NodeKey(node, tag));
  return record == nullptr ? "" : record->value;
}

std::map<std::string, std::string> TagsOf(const ClusterState& cluster, NodeId node) {
  const std::string prefix = NodeKey(node, "");
  const RecordStore::Space& space = cluster.records().InSpace(kTagSpace);
  std::map<std::string, std::string> tags;
  for (auto it = space.lower_bound(prefix); it != space.end() && it->first.starts_with(prefix);
       ++it) {
    tags.emplace(it->first.substr(prefix.size()), it->second.value);
  }
  return tags;
}

std::string MissingModules(const ClusterState& cluster, NodeId node) {
  const Record* record = cluster.records().Find(kMissingModuleSpace, NodeKey(node));
  return record == nullptr ? "" : "it lacks a capability that the cluster uses: " + record->value;
}

std::string WhyExcluded(const ClusterState& cluster, NodeId node) {
  if (const Member* member = cluster.FindMember(node); member != nullptr && !member->info.voting) {
    return "it is an observer";
  }
  if (std::string barred = WhyBarred(cluster, node); !barred.empty()) {
    return barred;
  }
  if (std::string missing = MissingModules(cluster, node); !missing.empty()) {
    return missing;
  }
  if (IsDrained(cluster, node)) {
    return "it is drained";
  }
  if (TagOf(cluster, node, "nofailover") == "true") {
    return "it has the tag nofailover";
  }
  if (cluster.settings().sync_regions() && RegionOf(cluster, node).empty()) {
    return "it is in no region";
  }
  return TagOf(cluster, node, "apply_delay").empty() ? "" : "it is a delayed standby";
}

}  // namespace pgquorum::failover
