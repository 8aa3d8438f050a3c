#include "cluster/failover/revert_evidence.h"

#include <algorithm>

#include "cluster/failover/bug.h"

#include "base/pure.h"

namespace pgquorum::failover {

bool LacksOwnWal(const ClusterState& cluster, const PeerViews& peers, NodeId node, Position end) {
  const Appointment& app = cluster.appointment();
  if (app.node != node || !app.settled ||
      (cluster.recruiting() && cluster.recruiting()->accept_loss) ||
      PGQUORUM_FAILOVER_BUG(kRevertedPrimaryLeads)) {
    return false;
  }
  const auto has_more = [&](const auto& peer) {
    if (peer.first == node || !peer.second.report || cluster.FindMember(peer.first) == nullptr) {
      return false;
    }
    const Position theirs = peer.second.report->received_record;
    return theirs.timeline == app.timeline && theirs > end;
  };
  return end.timeline < app.timeline || std::ranges::any_of(peers, has_more);
}

}  // namespace pgquorum::failover
