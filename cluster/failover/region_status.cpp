#include "cluster/failover/region_status.h"

#include <algorithm>
#include <map>
#include <tuple>

#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/recovery_point.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/topology.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

void CountStandby(const CoordinatorInputs& in, const NodeReport& report, RegionStatus& region) {
  const ClusterState& cluster = in.cluster;
  region.streaming += ReceivesWal(cluster, report) ? 1 : 0;
  const auto rank = [&](NodeId node) {
    const NodeReport& its = *AnyReport(in, node);
    return std::make_tuple(!Obstructed(its), Streams(in, its), !its.readiness.replay_paused,
                           cluster.FindMember(node)->info.priority);
  };
  if (Healthy(report) && WhyExcluded(cluster, report.node).empty() &&
      (!region.candidate || rank(report.node) > rank(region.candidate))) {
    region.candidate = report.node;
  }
  // No failover takes WAL from an observer.
  if (region.home || !cluster.FindMember(report.node)->info.voting) {
    return;
  }
  if (const std::optional<TimeNs> age = RecoveryPointAge(cluster, report)) {
    region.lag = std::min(*age, region.lag.value_or(*age));
  }
  const NodeReport* primary = AnyReport(in, cluster.appointment().node);
  if (primary != nullptr && primary->history.timeline == report.receive_timeline) {
    const uint64_t bytes = std::max(primary->history.end, report.receive_lsn) - report.receive_lsn;
    region.lag_bytes = std::min(bytes, region.lag_bytes.value_or(bytes));
  }
}

const char* RegionProblem(const ClusterState& cluster, const RegionStatus& region) {
  const Settings& settings = cluster.settings();
  if (!settings.multi_region()) {
    return "regions have no effect unless ha_mode is multi_region";
  }
  if (region.name.empty()) {
    return "not assigned to a region";
  }
  if (region.answering == 0) {
    return "no node answers";
  }
  if (region.home) {
    const bool alone = settings.sync_regions() && !WaitsForRemoteRegion(cluster);
    return alone ? "commits do not wait for another region" : "";
  }
  if (region.holds_data && region.streaming == 0) {
    return "no node receives WAL";
  }
  return region.lag > settings.max_acceptable_lag ? "it lags by more than max_acceptable_lag" : "";
}

}  // namespace

std::vector<RegionStatus> JudgeRegions(const ClusterState& cluster, const PeerViews& peers,
                                       TimeNs now) {
  std::map<std::string_view, RegionStatus> by_name;
  for (const auto& [name, record] : cluster.records().InSpace(kRegionSpace)) {
    by_name[name].name = name;
  }
  if (by_name.empty() && !cluster.settings().multi_region()) {
    return {};
  }
  const RaftView raft;
  const CoordinatorInputs in{cluster, peers, raft, now};
  const Rule& rule = cluster.rule();
  for (const auto& [id, member] : cluster.members()) {
    RegionStatus& region = by_name[RegionOf(cluster, id)];
    region.nodes.push_back(member.info.name);
    region.home = region.name == RegionOf(cluster, rule.primary);
    region.holds_data |= member.data();
    region.synchronous |= !region.home && rule.IsVoter(id) && WaitsForRemoteRegion(cluster);
    const NodeReport* report = FreshReport(in, id);
    region.answering += report != nullptr ? 1 : 0;
    if (report != nullptr && member.data() && id != rule.primary) {
      CountStandby(in, *report, region);
    }
  }
  std::vector<RegionStatus> regions;
  for (auto& [name, region] : by_name) {
    region.problem = RegionProblem(cluster, region);
    regions.push_back(std::move(region));
  }
  return regions;
}

}  // namespace pgquorum::failover
