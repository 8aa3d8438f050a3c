// Weights and workload policies, which the routers follow.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

inline constexpr char kWeightSpace[] = "weight";
inline constexpr char kWorkloadPolicySpace[] = "workload_policy";
inline constexpr int64_t kMaxWeight = 1000;

uint32_t WeightOf(const ClusterState& cluster, NodeId node);
PutRecord PutWeight(NodeId node, uint32_t weight);

struct WorkloadPolicy {
  std::string name;
  bool olap = false;
  std::set<NodeId> nodes;  // some may have left the cluster
};

std::vector<WorkloadPolicy> WorkloadPolicies(const ClusterState& cluster);
// Fails if a policy of this name exists.
PutRecord PutWorkloadPolicy(const WorkloadPolicy& policy);

}  // namespace pgquorum::failover

#include "base/pure.h"
