#include "cluster/failover/coordinator_exclusions.h"

#include <algorithm>

#include "cluster/failover/bug.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/feature_level.h"
#include "cluster/failover/fence_records.h"
#include "cluster/failover/node_records.h"

#include "base/pure.h"

namespace pgquorum::failover {

bool MayBeChosen(const ClusterState& cluster, NodeId node) {
  if (PGQUORUM_FAILOVER_BUG(kExclusionIgnored)) {
    return true;
  }
  const bool exempt = node == cluster.OrderedTarget() || node == cluster.recruiting()->from;
  return WhyBarred(cluster, node).empty() && (exempt || WhyExcluded(cluster, node).empty());
}

std::string Exclusions(const ClusterState& cluster) {
  std::string text;
  for (const auto& [id, member] : cluster.members()) {
    if (cluster.MustPledge(id) && !MayBeChosen(cluster, id)) {
      const std::string barred = WhyBarred(cluster, id);
      text +=
          "; not " + member.info.name + ": " + (barred.empty() ? WhyExcluded(cluster, id) : barred);
    }
  }
  return text;
}

bool AwaitsOldPrimary(const CoordinatorInputs& in, TimeNs revoked_at, CoordinatorOutput& out) {
  const NodeId old = in.cluster.recruiting()->from;
  if (OldPrimaryStopped(in.cluster, in.peers)) {
    return false;
  }
  if (FencesByPower(in.cluster.settings())) {
    const std::string failure = FenceFailure(in.cluster, old);
    out.waiting_for = failure.empty() ? in.cluster.NameOf(old) + " to be powered off"
                                      : "system.confirm_fence(): the fence of " +
                                            in.cluster.NameOf(old) + " failed: " + failure;
    return true;
  }
  const TimeNs reset_at = revoked_at + WatchdogWait(in.cluster, old);
  if (in.now >= reset_at) {
    return false;
  }
  WakeAt(out, in.now, reset_at);
  out.waiting_for = "the watchdog of " + in.cluster.NameOf(old) + " to expire";
  return true;
}

std::optional<PutRecord> AutomaticFence(const CoordinatorInputs& in, TimeNs revoked_at,
                                        CoordinatorOutput& out) {
  const Recruiting& recruiting = *in.cluster.recruiting();
  const std::optional<Fence> before = FindFence(in.cluster, recruiting.from);
  if (!FencesByPower(in.cluster.settings()) || (before && before->power)) {
    return std::nullopt;
  }
  const TimeNs due = revoked_at + in.cluster.settings().fencing_delay;
  if (in.now < due) {
    WakeAt(out, in.now, due);
    return std::nullopt;
  }
  const std::vector<NodeId>& voters = in.raft.voters.current;
  const auto others = std::count_if(voters.begin(), voters.end(), [&](NodeId voter) {
    return voter != recruiting.from && FreshReport(in, voter) != nullptr;
  });
  if (2 * static_cast<std::size_t>(others) <= voters.size()) {
    out.waiting_for += ", but the others are no majority without it";
    return std::nullopt;
  }
  Fence fence;
  fence.power = true;
  fence.by = before ? before->by : "";
  fence.reason = before ? before->reason : std::string("failover: ") + ToString(recruiting.reason);
  fence.at_us = before ? before->at_us : in.wall_us;
  PutRecord put = PutFence(in.cluster, recruiting.from, fence);
  put.epoch = recruiting.epoch;
  const bool supported = CheckMembersSupport(put, in.cluster, in.peers).ok();
  return supported ? std::optional(put) : std::nullopt;
}

}  // namespace pgquorum::failover
