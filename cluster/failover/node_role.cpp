#include "cluster/failover/node_role.h"

#include <algorithm>
#include <string>

#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/node_name.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/topology.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

Status RoleRefused(const Member& member, NodeRole role, std::string detail) {
  const char* article = role == NodeRole::kObserver ? "an " : "a ";
  return Status::Error(
             "55000", "node \"" + member.info.name + "\" cannot become " + article + ToString(role))
      .WithDetail(std::move(detail));
}

Status CheckBecomesObserver(const CoordinatorInputs& in, const Member& member) {
  const auto refuse = [&](std::string detail) {
    return RoleRefused(member, NodeRole::kObserver, std::move(detail));
  };
  if (member.id == in.cluster.rule().primary) {
    return refuse("It is the primary.").WithHint("Call system.failover() first.");
  }
  uint32_t voters = 0;
  uint32_t answering = 0;
  uint32_t standbys = 0;
  uint32_t streaming = 0;
  for (const auto& [id, other] : in.cluster.members()) {
    if (id == member.id || !other.info.voting || other.state != MemberState::kActive) {
      continue;
    }
    const NodeReport* report = FreshReport(in, id);
    ++voters;
    answering += report != nullptr ? 1 : 0;
    if (other.data() && id != in.cluster.rule().primary) {
      ++standbys;
      const bool works = report != nullptr && ReceivesWal(in.cluster, *report);
      streaming += works && !IsFenced(in.cluster, id) ? 1 : 0;
    }
  }
  if (2 * answering <= voters) {
    return refuse("Only " + std::to_string(answering) + " of the " + std::to_string(voters) +
                  " remaining voters answer, which is no majority.")
        .WithHint("Start the nodes that are down, or remove them.");
  }
  const Settings& settings = in.cluster.settings();
  const auto needed = std::max<int64_t>(settings.async() ? 0 : settings.min_acks, standbys > 0);
  if (streaming < needed) {
    return refuse("Commits need " + std::to_string(needed) + " streaming followers, and " +
                  std::to_string(streaming) + " would be left.")
        .WithHint("Check system.cluster_health and pgquorum.minimum_acks.");
  }
  return Status::Ok();
}

Status CheckBecomesFollower(const CoordinatorInputs& in, const Member& member) {
  if (!TagOf(in.cluster, member.id, kApplyDelayTag).empty()) {
    return RoleRefused(member, NodeRole::kFollower, "It is a delayed standby.")
        .WithHint("Call system.set_node_tag('" + member.info.name +
                  "', 'apply_delay', NULL) first.");
  }
  if (FreshReport(in, member.id) == nullptr) {
    return RoleRefused(member, NodeRole::kFollower,
                       "It does not answer, and the majority would have to count on it.")
        .WithHint("Start the node first.");
  }
  if (IsFenced(in.cluster, member.id)) {
    return RoleRefused(member, NodeRole::kFollower, "It is fenced.")
        .WithHint("Call system.unfence_node() first.");
  }
  return Status::Ok();
}

}  // namespace

const char* ToString(NodeRole role) {
  static const char* const kNames[] = {"follower", "observer", "witness"};
  return kNames[static_cast<std::size_t>(role)];
}

Result<NodeRole> ParseNodeRole(std::string_view text) {
  const std::string word = NormalizedName(text);
  for (const NodeRole role : {NodeRole::kFollower, NodeRole::kObserver, NodeRole::kWitness}) {
    if (word == ToString(role)) {
      return role;
    }
  }
  if (word == "standby") {
    return NodeRole::kFollower;
  }
  return Status::Error("22023", "invalid node role \"" + std::string(text) + "\"")
      .WithHint(word == "leader" || word == "primary"
                    ? "system.failover() makes a follower the primary."
                    : "The roles are follower, observer and witness.");
}

NodeRole RoleOf(const MemberInfo& info) {
  if (info.kind == MemberKind::kWitness) {
    return NodeRole::kWitness;
  }
  return info.voting ? NodeRole::kFollower : NodeRole::kObserver;
}

Status CheckRoleChange(const ClusterState& cluster, const PeerViews& peers, TimeNs now,
                       const Member& member, NodeRole role) {
  if (role == RoleOf(member.info)) {
    return Status::Ok();
  }
  if (role == NodeRole::kWitness || !member.data()) {
    return RoleRefused(member, role, "A witness has a data directory of its own, without the data.")
        .WithHint("Remove the node, and add it again with the new role.");
  }
  if (member.state == MemberState::kLeaving) {
    return RoleRefused(member, role, "It is leaving the cluster.");
  }
  if (cluster.recruiting() || !cluster.appointment().settled ||
      cluster.PendingRequest() != nullptr) {
    return RoleRefused(member, role, "A failover is in progress.")
        .WithHint("Try again when it is over.");
  }
  const RaftView raft;
  const CoordinatorInputs in{cluster, peers, raft, now};
  return role == NodeRole::kObserver ? CheckBecomesObserver(in, member)
                                     : CheckBecomesFollower(in, member);
}

}  // namespace pgquorum::failover
