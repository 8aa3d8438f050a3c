#include "cluster/failover/virtual_ip_state.h"

#include "cluster/failover/feature_level.h"

#include "base/pure.h"

namespace pgquorum::failover {

bool MayHoldVirtualIp(const ClusterState& cluster, NodeId node) {
  const Member* member = cluster.FindMember(node);
  return !cluster.settings().virtual_ip.empty() && member != nullptr && member->data() &&
         (member->info.voting || node == cluster.appointment().node);
}

std::string VirtualIpProblem(const ClusterState& cluster, const NodeReport& report) {
  if (!MayHoldVirtualIp(cluster, report.node)) {
    return "";
  }
  if (report.feature_level < kVirtualIpLevel) {
    return "it runs a release before 0.3.0";
  }
  const auto said = report.gossip.find(kVirtualIpTopic);
  return said == report.gossip.end() || said->second == kHoldingState || said->second == kReadyState
             ? ""
             : said->second;
}

}  // namespace pgquorum::failover
