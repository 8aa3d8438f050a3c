// May a node's server be restarted now, by order and without need? Pure.
#pragma once

#include <string>

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/lease.h"
#include "cluster/failover/report.h"

namespace pgquorum::consensus {

struct RestartInputs {
  const failover::ClusterState& cluster;
  const failover::PeerViews& peers;  // the asked node's own among them
  const failover::Voters& voters;    // of Raft
  failover::TimeNs now = 0;
};

// The voters that answer would be no majority without the node.
bool IsNeededForMajority(const RestartInputs& in, failover::NodeId node);

// Why writes would suffer from it, in words; empty: nothing speaks against it.
std::string WhyNotRestart(const RestartInputs& in, failover::NodeId node);

}  // namespace pgquorum::consensus

#include "base/pure.h"
