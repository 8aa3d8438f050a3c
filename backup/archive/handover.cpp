#include "backup/archive/handover.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::archive {

bool HasOnlyCopy(const failover::ClusterState& cluster, const failover::PeerViews& peers,
                 failover::NodeId node, Lsn floor) {
  const std::optional<Progress> progress = ReadProgress(cluster.records());
  if (!progress || !floor) {
    return false;
  }
  Lsn elsewhere;  // from here on another member has all WAL
  for (const auto& [id, peer] : peers) {
    const failover::Member* member = cluster.FindMember(id);
    if (id == node || member == nullptr || !member->data() || !peer.report) {
      continue;
    }
    Lsn from = peer.report->wal_floor;
    if (id == cluster.appointment().node) {
      from = std::max(from, progress->fetch_until);  // it fetches the oldest segment first
    }
    elsewhere = from && (!elsewhere || from < elsewhere) ? from : elsewhere;
  }
  return std::max(floor, progress->position()) < elsewhere;
}

}  // namespace pgquorum::archive
