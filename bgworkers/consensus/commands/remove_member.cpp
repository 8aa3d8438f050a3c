// system.remove_member(node, timeout): marks a member as leaving and waits until it is gone.
#include "bgworkers/consensus/postgres/postgres_archive.h"
#include "bgworkers/consensus/registry.h"
#include "backup/archive/handover.h"
#include "cluster/failover/commit_quorum.h"

namespace pgquorum::consensus {
namespace {

Result<CommandPlan> RemoveMember(const FunctionCall& call, const NodeState& state) {
  const std::string name = call.Text("node").value_or("");
  if (name.empty()) {
    return Status::Error("22004", "a node must be named")
        .WithHint("system.cluster_members lists the nodes.");
  }
  const failover::Member* member = state.cluster.FindMember(name);
  if (member == nullptr) {
    return Status::Error("22023", "there is no such member")
        .WithHint("system.cluster_health lists the members.");
  }
  const failover::NodeReport* report = state.FreshReport(member->id);
  if (report != nullptr && ArchiveModeInForce() != ArchiveMode::kOff &&
      archive::HasOnlyCopy(state.cluster, state.peers, member->id, report->wal_floor)) {
    return Status::Error("55000", "only node \"" + name + "\" has WAL that is not archived yet")
        .WithHint(
            "Try again when it is archived (system.wal_archive), or when another node is the "
            "primary and has copied it. To accept a gap in the archive, stop the node first.");
  }
  // The state machine guards the last copy.
  if (state.cluster.settings().replication_factor > 1 && state.IsWorkingCopy(member->id) &&
      state.SpareCopies() < 1) {
    return Status::Error("55000", "without node \"" + name + "\" the cluster has too few copies")
        .WithHint("Add a node first, or lower replication_factor.");
  }
  if (Status removable = failover::CheckRemoval(state.cluster, member->id); !removable.ok()) {
    return removable;
  }
  const auto gone = [id = member->id](const NodeState& now) {
    return now.cluster.FindMember(id) == nullptr ? Outcome(std::string()) : std::nullopt;
  };
  return CommandPlan{failover::SetMemberState{member->id, failover::MemberState::kLeaving}, gone,
                     "would remove " + name + " from the cluster for good"};
}

const RegisteredCommand kRemoveMember("remove_member", RemoveMember);

}  // namespace
}  // namespace pgquorum::consensus
