#include "cluster/failover/region_takeover.h"

#include <algorithm>

#include "cluster/failover/bug.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/recovery_point.h"
#include "cluster/failover/regions.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr char kLossUnbounded[] =
    "the primary's region or system.failover_region(): no other region is known to be within "
    "max_acceptable_lag";

std::set<NodeId> AbleToPledge(const CoordinatorInputs& in) {
  std::set<NodeId> nodes;
  for (const auto& [id, member] : in.cluster.members()) {
    const NodeReport* report = FreshReport(in, id);
    if (member.data() && member.info.voting && member.state == MemberState::kActive &&
        report != nullptr && report->whole) {
      nodes.insert(id);
    }
  }
  return nodes;
}

bool LossIsAcceptable(const CoordinatorInputs& in, NodeId node) {
  const Settings& settings = in.cluster.settings();
  const std::optional<TimeNs> age = RecoveryPointAge(in.cluster, *AnyReport(in, node));
  return (age &&
          LossBound(settings, in.cluster.longest_lease(), *age) <= settings.max_acceptable_lag) ||
         PGQUORUM_FAILOVER_BUG(kTakeoverUnbounded);
}

// Of the followers in the region of the node that was appointed last.
TimeNs LastSignOfHome(const CoordinatorInputs& in) {
  TimeNs last = 0;
  for (const auto& [id, member] : in.cluster.members()) {
    if (member.data() && member.info.voting &&
        !IsRemote(in.cluster, in.cluster.rule().primary, id)) {
      last = std::max(last, AnyReport(in, id) != nullptr ? FindView(in, id)->received_at
                                                         : in.raft.leader_since);
    }
  }
  return last;
}

}  // namespace

bool TakeoverIsAutomatic(const Settings& settings) {
  return settings.multi_region() && !settings.sync_regions() && settings.automatic_failover &&
         settings.region_failover == Settings::RegionFailover::kAutomatic;
}

std::optional<Revoke> AutomaticTakeover(const CoordinatorInputs& in, CoordinatorOutput& out) {
  const ClusterState& cluster = in.cluster;
  const Settings& settings = cluster.settings();
  if (!TakeoverIsAutomatic(settings) ||
      (cluster.recruiting() && cluster.recruiting()->accept_loss)) {
    return std::nullopt;
  }
  const TimeNs last_sign = LastSignOfHome(in);
  const TimeNs due =
      last_sign + std::max(settings.region_failover_timeout, settings.failure_timeout);
  WakeAt(out, in.now, due);
  if (in.now < due && !PGQUORUM_FAILOVER_BUG(kTakeoverAtOnce)) {
    return std::nullopt;
  }
  const std::set<NodeId> able = AbleToPledge(in);
  if (cluster.RecruitedForAllRules(able)) {
    return std::nullopt;  // an ordinary failover loses nothing
  }
  if (std::ranges::none_of(able, [&](NodeId node) {
        return WhyExcluded(cluster, node).empty() && LossIsAcceptable(in, node);
      })) {
    out.waiting_for = kLossUnbounded;
    return std::nullopt;
  }
  Revoke revoke;
  revoke.current = cluster.highest_epoch();
  revoke.reason = Reason::kRegionLost;
  revoke.outage_began_us = in.wall_us - (in.now - last_sign) / 1000;
  revoke.now_us = in.wall_us;
  revoke.accept_loss = true;
  return revoke;
}

bool AwaitsBetterRecruits(const CoordinatorInputs& in, const std::set<NodeId>& pledged,
                          TimeNs revoked_at, CoordinatorOutput& out) {
  const ClusterState& cluster = in.cluster;
  if (cluster.RecruitedForAllRules(pledged)) {
    return false;
  }
  // Only the age in a pledge is known to reach up to the revoke.
  if (cluster.recruiting()->reason == Reason::kRegionLost &&
      std::ranges::none_of(pledged, [&](NodeId node) {
        return CanLead(in, *AnyReport(in, node)) && LossIsAcceptable(in, node);
      })) {
    out.waiting_for = kLossUnbounded;
    return true;
  }
  const TimeNs patience_ends = revoked_at + cluster.settings().region_failover_timeout;
  if (!cluster.settings().multi_region() || in.now >= patience_ends ||
      !cluster.RecruitedForAllRules(AbleToPledge(in))) {
    return false;
  }
  WakeAt(out, in.now, patience_ends);
  out.waiting_for = "more voters to pledge, so that nothing is lost";
  return true;
}

bool AwaitsBetterRegion(const CoordinatorInputs& in, NodeId wanted, TimeNs complete_at,
                        CoordinatorOutput& out) {
  const Recruiting& recruiting = *in.cluster.recruiting();
  const std::size_t rank = RegionRank(in.cluster, recruiting.from, wanted);
  const TimeNs patience_ends = complete_at + in.cluster.settings().region_failover_timeout;
  const auto is_coming = [&](NodeId node) {
    const NodeReport& report = *AnyReport(in, node);
    return node != recruiting.from && RegionRank(in.cluster, recruiting.from, node) < rank &&
           Healthy(report) && WhyExcluded(in.cluster, node).empty() &&
           (report.pledge_epoch != recruiting.epoch || !report.pledge_position);
  };
  if (rank == 0 || in.now >= patience_ends || std::ranges::none_of(AbleToPledge(in), is_coming)) {
    return false;
  }
  WakeAt(out, in.now, patience_ends);
  out.waiting_for = "a node of a preferred region to pledge";
  return true;
}

}  // namespace pgquorum::failover
