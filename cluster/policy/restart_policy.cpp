#include "cluster/policy/restart_policy.h"

#include <algorithm>
#include <vector>

#include "cluster/failover/commit_quorum.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/regions.h"
#include "cluster/policy/health_policy.h"

#include "base/pure.h"

namespace pgquorum::consensus {

using failover::NodeId;

namespace {

Health HealthOf(const RestartInputs& in, NodeId node) {
  const auto view = in.peers.find(node);
  const auto primary = in.peers.find(in.cluster.appointment().node);
  // A node that warns, or is drained, acknowledges commits like any other.
  return JudgeWorkOnly({in.cluster, node, view == in.peers.end() ? nullptr : &view->second,
                        primary == in.peers.end() ? nullptr : &primary->second, in.now});
}

bool MajorityWithout(const RestartInputs& in, const std::vector<NodeId>& voters, NodeId node) {
  const auto answering = std::count_if(voters.begin(), voters.end(), [&](NodeId voter) {
    const Health health = HealthOf(in, voter);
    return voter != node && health != Health::kUnknown && health != Health::kFailed;
  });
  return voters.empty() || 2 * static_cast<std::size_t>(answering) > voters.size();
}

}  // namespace

bool IsNeededForMajority(const RestartInputs& in, NodeId node) {
  return !MajorityWithout(in, in.voters.current, node) ||
         !MajorityWithout(in, in.voters.outgoing, node);
}

std::string WhyNotRestart(const RestartInputs& in, NodeId node) {
  const failover::ClusterState& cluster = in.cluster;
  if (cluster.recruiting() || !cluster.appointment().settled) {
    return "the cluster has no settled primary now";
  }
  if (cluster.appointment().node == node) {
    return "it is the primary";
  }
  if (IsNeededForMajority(in, node)) {
    return "without it the nodes that answer are no majority, and nobody could write";
  }
  const failover::Rule& rule = cluster.rule();
  uint32_t left = 0;
  for (const auto& [voter, member] : cluster.members()) {
    // A follower on the other side of the regions takes its place, if the mode allows that.
    // So does a drained standby.
    const bool steps_in =
        IsDrained(cluster, voter) && IsVotingStandby(cluster, member) &&
        !(NeedsRemoteAck(cluster) && KeptOutByRegion(cluster, rule.primary, voter));
    const bool counts = voter != node && voter != rule.primary &&
                        (steps_in || (NeedsRemoteAck(cluster) ? rule.IsVoter(voter)
                                                              : MaySucceedPrimary(cluster, voter)));
    left += counts && HealthOf(in, voter) == Health::kHealthy ? 1 : 0;
  }
  // A group of two data nodes goes on with one.
  if (rule.IsVoter(node) && left < std::min(rule.n, cluster.MinAcks())) {
    return "no other standby is healthy, and commits would wait for it";
  }
  return "";
}

}  // namespace pgquorum::consensus
