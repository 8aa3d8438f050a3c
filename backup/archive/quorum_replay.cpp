#include "backup/archive/quorum_replay.h"

#include <algorithm>
#include <functional>
#include <vector>

#include "base/pure.h"

namespace pgquorum::archive {

failover::Lsn QuorumReplay(const failover::Appointment& appointment, const failover::Rule& rule,
                           const failover::PeerViews& peers) {
  failover::Lsn primary_end;
  std::vector<failover::Lsn> replayed;
  for (const auto& [id, peer] : peers) {
    if (!peer.report || peer.report->history.timeline != appointment.timeline) {
      continue;
    }
    if (id != rule.primary) {
      if (rule.IsVoter(id)) {
        replayed.push_back(peer.report->history.end);
      }
    } else if (peer.report->list_epoch == rule.epoch && peer.report->list_version == rule.version) {
      // This node's rule may be outdated. It vouches only for WAL written while it was in force.
      primary_end = peer.report->history.end;
    }
  }
  if (replayed.size() < rule.n) {
    return {};
  }
  std::sort(replayed.begin(), replayed.end(), std::greater());
  return rule.n == 0 ? primary_end : std::min(primary_end, replayed[rule.n - 1]);
}

}  // namespace pgquorum::archive
