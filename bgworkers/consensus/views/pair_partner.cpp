// pgquorum_internal.pair_partner(), for coordinators and shard groups.
#include <array>
#include <cinttypes>
#include <cstdio>

#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {
namespace {

// Zero unless this cluster last got the primary role by a planned switchover.
uint64_t SwitchoverEpoch(const failover::ClusterState& cluster) {
  uint64_t epoch = 0;
  for (const failover::HistoryEntry& entry : cluster.history()) {
    if (entry.reason == failover::Reason::kForceQuorum) {
      epoch = 0;
    } else if (IsPartnerNode(entry.from)) {
      epoch = entry.epoch.number;
    }
  }
  return cluster.IsPrimaryCluster() && !cluster.pair().forced ? epoch : 0;
}

void PartnerRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  if (!state.cluster.paired()) {
    return;
  }
  std::string hosts;
  std::string ports;
  for (const auto& [number, node] : state.cluster.partner().nodes) {
    if (node.data) {
      hosts += (hosts.empty() ? "" : ",") + node.addresses.listen_host;
      ports += (ports.empty() ? "" : ",") + std::to_string(node.addresses.listen_port);
    }
  }
  const uint64_t epoch = SwitchoverEpoch(state.cluster);
  std::array<char, 17> id = {};
  std::snprintf(id.data(), id.size(), "%016" PRIx64, state.cluster.partner().cluster_id);
  rows.Text(id.data());
  rows.TextOrNull(hosts);
  rows.TextOrNull(ports);
  rows.TextOrNull(epoch != 0 ? std::to_string(epoch) : "");
  rows.EndRow();
}

const RegisteredView kPartnerView("pair_partner", PartnerRows);

}  // namespace
}  // namespace pgquorum::consensus
