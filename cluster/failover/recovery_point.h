// Up to which moment a standby is known to hold every acknowledged commit.
//
// The standby reports a reading of its own clock, and the primary echoes it with its flush
// position. Once the standby has flushed that far, it has all that was acknowledged before the
// reading. No clocks are compared, and a delayed message only makes the result older.
#pragma once

#include <deque>
#include <optional>

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/report.h"

namespace pgquorum::failover {

class RecoveryPointTracker {
 public:
  // The positions in `own` must have been read after the reports in `peers` arrived.
  RecoveryPoint Step(const ClusterState& cluster, const PeerViews& peers, const NodeReport& own,
                     TimeNs now);

 private:
  struct Echo {
    TimeNs probed_at = 0;
    Position flushed;
  };
  static constexpr std::size_t kMaxEchoes = 1024;

  void Hear(const Appointment& appointment, const NodeReport& primary, const NodeReport& own);

  BootId boot_;
  std::deque<Echo> awaited_;  // thinned out when full
  Echo reached_;
  Epoch epoch_;  // of reached_
  std::optional<TimeNs> revoked_at_;
};

// The age of a node's recovery point; nothing if it has none, or a later primary has served since.
std::optional<TimeNs> RecoveryPointAge(const ClusterState& cluster, const NodeReport& report);

// The span of commits that can follow a recovery point which had this age at the revoke.
TimeNs LossBound(const Settings& settings, TimeNs lease, TimeNs age);

}  // namespace pgquorum::failover

#include "base/pure.h"
