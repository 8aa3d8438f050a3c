// Whether a rewind may discard acknowledged commits, and so has to save the WAL first.
#pragma once

#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

bool MustKeepWal(const ClusterState& cluster, Timeline own, NodeId source);

}  // namespace pgquorum::failover

#include "base/pure.h"
