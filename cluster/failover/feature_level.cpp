#include "cluster/failover/feature_level.h"

#include <algorithm>
#include <variant>

#include "cluster/failover/node_name.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

bool HasExtendedName(const MemberInfo& info) {
  return info.name != NormalizedName(info.name);
}

uint32_t LevelOf(const Command& command) {
  const auto* add = std::get_if<AddMember>(&command);
  const bool is_new =
      std::holds_alternative<PutRecord>(command) || std::holds_alternative<SetVoting>(command) ||
      std::holds_alternative<SetPartner>(command) || std::holds_alternative<Audited>(command);
  return is_new || (add && HasExtendedName(add->info)) ? 1 : 0;
}

}  // namespace

bool HasDataMemberBelow(uint32_t level, const ClusterState& cluster, const PeerViews& peers) {
  return std::ranges::any_of(cluster.members(), [&](const auto& member) {
    const auto peer = peers.find(member.first);
    return member.second.data() && (peer == peers.end() || !peer->second.report ||
                                    peer->second.report->feature_level < level);
  });
}

uint32_t RequiredFeatureLevel(const ClusterState& cluster) {
  const auto extended = [](const auto& member) { return HasExtendedName(member.second.info); };
  const auto& members = cluster.members();
  const bool has_new =
      cluster.paired() || !cluster.records().empty() || !cluster.audit_log().empty();
  return has_new || std::any_of(members.begin(), members.end(), extended) ? 1 : 0;
}

Status CheckMembersSupport(const Command& command, const ClusterState& cluster,
                           const PeerViews& peers) {
  // A level in use proves that the check has passed before, also for members that are down now.
  const uint32_t level = LevelOf(command);
  if (level <= RequiredFeatureLevel(cluster)) {
    return Status::Ok();
  }
  for (const auto& [id, member] : cluster.members()) {
    const auto peer = peers.find(id);
    const bool heard = peer != peers.end() && peer->second.report;
    if (!heard || peer->second.report->feature_level < level) {
      return Status::Error("55000", "this operation needs pgquorum 0.2.0 or later on every node")
          .WithDetail("Node \"" + member.info.name +
                      (heard ? "\" runs an older version." : "\" has not reported its version."))
          .WithHint("Upgrade and start that node, or remove it from the cluster.");
    }
  }
  return Status::Ok();
}

}  // namespace pgquorum::failover
