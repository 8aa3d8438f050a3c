#include "cluster/failover/accepted_loss.h"

#include <algorithm>

#include "cluster/failover/bug.h"

#include "base/pure.h"

namespace pgquorum::failover {

bool MustKeepWal(const ClusterState& cluster, Timeline own, NodeId source) {
  if (PGQUORUM_FAILOVER_BUG(kLossNotKept)) {
    return false;
  }
  return (IsPartnerNode(source) && cluster.pair().forced) ||
         std::ranges::any_of(cluster.history(), [own](const HistoryEntry& entry) {
           return entry.timeline > own &&
                  (entry.reason == Reason::kForced || entry.reason == Reason::kRegionLost);
         });
}

}  // namespace pgquorum::failover
