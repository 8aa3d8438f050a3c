// What the peers know of a primary whose machine went back in time. Its own files cannot tell.
#pragma once

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/report.h"

namespace pgquorum::failover {

// `node` was the last primary, and its WAL ends at `end` after a restart: before the timeline that
// it served, or before what a standby got from it. It sends only what it has flushed.
bool LacksOwnWal(const ClusterState& cluster, const PeerViews& peers, NodeId node, Position end);

}  // namespace pgquorum::failover

#include "base/pure.h"
