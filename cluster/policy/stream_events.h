// Which starts and ends of WAL streams go into the audit log (pgquorum.log_replication_events).
#pragma once

#include <map>
#include <optional>
#include <string>

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/report.h"

namespace pgquorum::consensus {

struct StreamEvent {
  std::string action;
  failover::Change change;     // of the node's upstream
  failover::PutRecord record;  // keeps another leader from logging the event again
};

class StreamEvents {
 public:
  // A reconnect must not push the administrators' entries out of the bounded log.
  static constexpr failover::TimeNs kSettleTime = 2000 * failover::kMs;

  // One stream that has differed from its record for kSettleTime.
  std::optional<StreamEvent> Next(const failover::ClusterState& cluster,
                                  const failover::PeerViews& peers, failover::TimeNs now);

 private:
  std::map<std::string, failover::TimeNs> differs_since_;  // by node name
};

}  // namespace pgquorum::consensus

#include "base/pure.h"
