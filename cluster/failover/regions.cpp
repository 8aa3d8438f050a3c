#include "cluster/failover/regions.h"

#include <algorithm>
#include <cstdint>
#include <set>

#include "cluster/failover/bug.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

bool ListHasName(std::string_view list, std::string_view name) {
  for (std::size_t start = 0; start < list.size();) {
    const std::size_t end = std::min(list.find(',', start), list.size());
    if (list.substr(start, end - start) == name) {
      return true;
    }
    start = end + 1;
  }
  return false;
}

std::size_t CountRemoteVoters(const ClusterState& cluster, const Rule& rule) {
  return static_cast<std::size_t>(std::ranges::count_if(
      rule.voters, [&](NodeId voter) { return IsRemote(cluster, rule.primary, voter); }));
}

}  // namespace

std::vector<std::string> SplitNames(std::string_view list) {
  std::vector<std::string> names;
  for (std::size_t start = 0; !list.empty() && start <= list.size();) {
    const std::size_t end = std::min(list.find(',', start), list.size());
    std::string& name = names.emplace_back(list.substr(start, end - start));
    name.erase(name.find_last_not_of(' ') + 1).erase(0, name.find_first_not_of(' '));
    start = end + 1;
  }
  return names;
}

std::string_view RegionOf(const ClusterState& cluster, NodeId node) {
  const Member* member = cluster.FindMember(node);
  for (const auto& [region, record] : cluster.records().InSpace(kRegionSpace)) {
    if (member != nullptr && ListHasName(record.value, member->info.name)) {
      return region;
    }
  }
  return {};
}

std::size_t RegionPriority(const Settings& settings, std::string_view region) {
  const std::vector<std::string> order = SplitNames(settings.region_failover_priority);
  const auto found = std::ranges::find(order, region);
  return found == order.end() ? 0 : static_cast<std::size_t>(found - order.begin()) + 1;
}

bool IsRemote(const ClusterState& cluster, NodeId primary, NodeId node) {
  if (!cluster.settings().multi_region()) {
    return false;
  }
  const std::string_view home = RegionOf(cluster, primary);
  const std::string_view region = RegionOf(cluster, node);
  return !home.empty() && !region.empty() && region != home;
}

std::size_t RegionRank(const ClusterState& cluster, NodeId primary, NodeId node) {
  if (!IsRemote(cluster, primary, node) || PGQUORUM_FAILOVER_BUG(kRegionOrderIgnored)) {
    return 0;
  }
  const std::size_t priority = RegionPriority(cluster.settings(), RegionOf(cluster, node));
  return priority == 0 ? SIZE_MAX : priority;
}

bool KeptOutByRegion(const ClusterState& cluster, NodeId primary, NodeId node) {
  return cluster.settings().multi_region() && node != primary &&
         !RegionOf(cluster, primary).empty() &&
         IsRemote(cluster, primary, node) != cluster.settings().sync_regions();
}

bool MaySucceedPrimary(const ClusterState& cluster, NodeId node) {
  const Member* member = cluster.FindMember(node);
  return cluster.rule().IsVoter(node) ||
         (member != nullptr && member->data() && member->info.voting &&
          member->state == MemberState::kActive &&
          KeptOutByRegion(cluster, cluster.rule().primary, node));
}

bool NeedsRemoteAck(const ClusterState& cluster) {
  return cluster.settings().sync_regions() && cluster.MinAcks() > 0 &&
         CountRemoteVoters(cluster, cluster.rules().front()) > 0 &&
         !PGQUORUM_FAILOVER_BUG(kRemoteAckDropped);
}

bool WaitsForRemoteRegion(const ClusterState& cluster) {
  const Rule& rule = cluster.rule();
  return rule.voters.size() - 1 - CountRemoteVoters(cluster, rule) < rule.n;
}

NodeId RaftAbstainer(const ClusterState& cluster) {
  if (!cluster.settings().multi_region() || PGQUORUM_FAILOVER_BUG(kRegionsTied)) {
    return NodeId();
  }
  std::set<std::string_view> regions;
  std::vector<NodeId> remote;
  std::size_t voters = 0;
  for (const auto& [id, member] : cluster.members()) {
    if (member.info.voting && member.state == MemberState::kActive) {
      ++voters;
      regions.insert(RegionOf(cluster, id));
      if (IsRemote(cluster, cluster.rules().front().primary, id)) {
        remote.push_back(id);
      }
    }
  }
  // A region needs a voter to force a quorum.
  const bool tied = regions.size() == 2 && 2 * remote.size() == voters && remote.size() > 1;
  return tied ? remote.back() : NodeId();
}

}  // namespace pgquorum::failover
