#include "cluster/failover/feature_level.h"

#include <variant>

#include "base/pure.h"

namespace pgquorum::failover {

Status CheckMembersSupport(const Command& command, const ClusterState& cluster,
                           const PeerViews& peers) {
  // An existing record proves that the check has passed before, also for members that are down now.
  if (!std::holds_alternative<PutRecord>(command) || !cluster.records().empty()) {
    return Status::Ok();
  }
  for (const auto& [id, member] : cluster.members()) {
    const auto peer = peers.find(id);
    const bool heard = peer != peers.end() && peer->second.report;
    if (!heard || peer->second.report->feature_level == 0) {
      return Status::Error("55000", "this operation needs pgquorum 0.2.0 or later on every node")
          .WithDetail("Node \"" + member.info.name +
                      (heard ? "\" runs an older version." : "\" has not reported its version."))
          .WithHint("Upgrade and start that node, or remove it from the cluster.");
    }
  }
  return Status::Ok();
}

}  // namespace pgquorum::failover
