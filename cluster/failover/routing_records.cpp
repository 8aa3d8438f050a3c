#include "cluster/failover/routing_records.h"

#include <charconv>

#include "base/bytes.h"
#include "cluster/failover/node_records.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {}  // namespace

uint32_t WeightOf(const ClusterState& cluster, NodeId node) {
  uint32_t weight = 1;
  if (const Record* record = cluster.records().Find(kWeightSpace, NodeKey(node))) {
    std::from_chars(record->value.data(), record->value.data() + record->value.size(), weight);
  }
  return weight;
}

PutRecord PutWeight(NodeId node, uint32_t weight) {
  return {kWeightSpace, NodeKey(node), weight == 1 ? "" : std::to_string(weight), {}, {}};
}

// A record is the type and then the ids of the nodes.
std::vector<WorkloadPolicy> WorkloadPolicies(const ClusterState& cluster) {
  std::vector<WorkloadPolicy> policies;
  for (const auto& [name, record] : cluster.records().InSpace(kWorkloadPolicySpace)) {
    ByteReader in(record.value);
    WorkloadPolicy& policy = policies.emplace_back(WorkloadPolicy{name, in.Bool(), {}});
    while (in.remaining() != 0) {
      policy.nodes.insert(NodeId(in.U64()));
    }
  }
  return policies;
}

PutRecord PutWorkloadPolicy(const WorkloadPolicy& policy) {
  ByteWriter out;
  out.Bool(policy.olap);
  for (const NodeId node : policy.nodes) {
    out.U64(node.value());
  }
  return {kWorkloadPolicySpace, policy.name, std::move(out).Take(), 0, {}};
}

}  // namespace pgquorum::failover
