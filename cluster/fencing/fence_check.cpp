#include "cluster/fencing/fence_check.h"

#include <algorithm>
#include <vector>

#include "cluster/failover/fence_records.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/regions.h"

#include "base/pure.h"

namespace pgquorum::fencing {

using failover::NodeId;
using failover::NodeReport;

namespace {

bool MajorityAnswersWithout(const ClusterView& view, const std::vector<NodeId>& voters,
                            NodeId node) {
  const auto staying = std::ranges::count_if(voters, [&](NodeId voter) {
    const std::optional<failover::Fence> fence = failover::FindFence(view.cluster, voter);
    const bool going_off = fence && fence->power && !fence->verified() && !fence->failed;
    return voter != node && !going_off && view.Answering(voter) != nullptr;
  });
  return voters.empty() || 2 * static_cast<std::size_t>(staying) > voters.size();
}

// The data voters that could acknowledge commits, or take them.
std::vector<NodeId> WorkingWithout(const ClusterView& view, NodeId node) {
  std::vector<NodeId> working;
  for (const auto& [id, member] : view.cluster.members()) {
    const NodeReport* report = view.Answering(id);
    if (id != node && member.data() && member.info.voting && report != nullptr &&
        member.state == failover::MemberState::kActive &&
        report->repair == failover::Repair::kNone && !failover::IsFenced(view.cluster, id)) {
      working.push_back(id);
    }
  }
  return working;
}

bool CouldSucceed(const ClusterView& view, NodeId standby) {
  const failover::ClusterState& cluster = view.cluster;
  const NodeReport* primary = view.Answering(cluster.rule().primary);
  const NodeReport& report = *view.Answering(standby);
  const uint64_t has = std::max(report.receive_lsn, report.replay_lsn).value();
  const bool near = primary == nullptr ||
                    primary->history.end.value() <= has + cluster.settings().max_switchover_lag;
  return near && failover::MaySucceedPrimary(cluster, standby) &&
         failover::WhyExcluded(cluster, standby).empty();
}

}  // namespace

const NodeReport* ClusterView::Answering(NodeId node) const {
  const auto found = peers.find(node);
  if (found == peers.end()) {
    return nullptr;
  }
  const failover::PeerView& peer = found->second;
  const bool reset = peer.reset_at != 0 && peer.reset_at >= peer.received_at;
  const bool fresh = !reset && peer.Age(now) <= cluster.settings().failure_timeout;
  return fresh && peer.report ? &*peer.report : nullptr;
}

bool Leads(const failover::ClusterState& cluster, NodeId node) {
  return !cluster.recruiting() && cluster.rule().primary == node;
}

std::string WhyFenceStopsWrites(const ClusterView& view, const failover::Voters& raft_voters,
                                NodeId node, bool power) {
  const failover::ClusterState& cluster = view.cluster;
  const bool primary = Leads(cluster, node);
  if (!primary && view.Answering(node) == nullptr) {
    return "";  // the cluster does without it already
  }
  if (power && !(MajorityAnswersWithout(view, raft_voters.current, node) &&
                 MajorityAnswersWithout(view, raft_voters.outgoing, node))) {
    return "Without it, the nodes that answer are no majority.";
  }
  const failover::Member& member = *cluster.FindMember(node);
  if (!member.data() || !member.info.voting || failover::IsFenced(cluster, node)) {
    return "";
  }
  const std::vector<NodeId> working = WorkingWithout(view, node);
  if (primary && std::ranges::none_of(working, [&](NodeId id) { return CouldSucceed(view, id); })) {
    return "It is the primary, and no standby could take over.";
  }
  const uint32_t acks = cluster.settings().async() ? 0 : cluster.MinAcks();
  const auto remote = std::ranges::count_if(
      working, [&](NodeId id) { return IsRemote(cluster, cluster.rule().primary, id); });
  if (NeedsRemoteAck(cluster) && remote < acks) {
    return "Too few standbys would be left in other regions to acknowledge commits.";
  }
  return working.size() > acks ? "" : "Too few standbys would be left to acknowledge commits.";
}

const char* FenceState(const failover::ClusterState& cluster, NodeId node) {
  const failover::Fence fence = failover::FindFence(cluster, node).value_or(failover::Fence());
  if (fence.failed) {
    return "failed";
  }
  // The others isolate a node whether it knows or not.
  return !Leads(cluster, node) && (fence.verified() || !fence.power) ? "fenced" : "pending";
}

}  // namespace pgquorum::fencing
