// system.set_node_role(node, role, timeout, dry_run): follower to observer and back.
#include "bgworkers/consensus/registry.h"
#include "cluster/failover/commit_quorum.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/node_role.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/state_helpers.h"

namespace pgquorum::consensus {
namespace {

Outcome RoleInForce(const NodeState& state, failover::NodeId node, failover::NodeRole role) {
  const failover::Member* member = state.cluster.FindMember(node);
  if (member == nullptr || RoleOf(member->info) != role) {
    return Status::Error("40001", "the node was removed or got another role meanwhile");
  }
  const bool votes = failover::Contains(state.raft_voters.current, node);
  const bool counts = state.cluster.IsVoterOfAnyRule(node);
  const bool done =
      role == failover::NodeRole::kObserver
          ? !votes && !counts
          : (votes || node == RaftAbstainer(state.cluster)) &&
                (counts || MaySucceedPrimary(state.cluster, node) || !member->data() ||
                 IsReserve(state.cluster, node) || IsDrained(state.cluster, node));
  return done ? Outcome("node " + member->info.name + " has the role " + ToString(role))
              : std::nullopt;
}

std::string DescribeRoleChange(const failover::ClusterState& cluster,
                               const failover::Member& member, failover::NodeRole role) {
  int voters = 0;
  for (const auto& [id, other] : cluster.members()) {
    voters += (id == member.id ? role != failover::NodeRole::kObserver : other.info.voting) ? 1 : 0;
  }
  return "node " + member.info.name + " would have the role " + ToString(role) +
         "; voters: " + std::to_string(voters) +
         ", failures that the cluster survives: " + std::to_string((voters - 1) / 2);
}

Result<CommandPlan> SetNodeRole(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> named = state.NamedMember(call, "node");
  const Result<failover::NodeRole> parsed =
      named.ok() ? failover::ParseNodeRole(call.Text("role").value_or("")) : named.status();
  if (!parsed.ok()) {
    return parsed.status();
  }
  const failover::Member& member = *named.value();
  const failover::NodeRole role = parsed.value();
  if (Status allowed = CheckRoleChange(state.cluster, state.peers, state.Now(), member, role);
      !allowed.ok()) {
    return allowed;
  }
  CommandPlan plan;
  if (role != RoleOf(member.info)) {
    plan.entry = failover::SetVoting{member.id, role == failover::NodeRole::kFollower};
  }
  plan.completion = [node = member.id, role](const NodeState& now) {
    return RoleInForce(now, node, role);
  };
  plan.summary = DescribeRoleChange(state.cluster, member, role);
  plan.change = {"role of " + member.info.name, ToString(RoleOf(member.info)), ToString(role)};
  return plan;
}

const RegisteredCommand kSetNodeRole("set_node_role", SetNodeRole);

}  // namespace
}  // namespace pgquorum::consensus
