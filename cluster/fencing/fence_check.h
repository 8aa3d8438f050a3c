// Questions about a fence that need the nodes' reports as well as the cluster state.
#pragma once

#include <string>

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/lease.h"
#include "cluster/failover/report.h"

namespace pgquorum::fencing {

struct ClusterView {
  const failover::ClusterState& cluster;
  const failover::PeerViews& peers;  // with this node's own report
  failover::TimeNs now = 0;

  // Null unless the node answers, as the coordinator judges it.
  const failover::NodeReport* Answering(failover::NodeId node) const;
};

// The node is the primary, or about to be, and no revoke has ended that.
bool Leads(const failover::ClusterState& cluster, failover::NodeId node);

// Why the cluster could not go on writing with this node fenced; empty if it could.
std::string WhyFenceStopsWrites(const ClusterView& view, const failover::Voters& raft_voters,
                                failover::NodeId node, bool power);

// The column of system.fences: pending, fenced or failed. Precondition: the node is fenced.
const char* FenceState(const failover::ClusterState& cluster, failover::NodeId node);

}  // namespace pgquorum::fencing

#include "base/pure.h"
