// Whether a rewind may discard acknowledged commits, whose WAL no routine rewind may then evict.
#pragma once

#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

bool MustKeepWal(const ClusterState& cluster, Timeline own, NodeId source);

}  // namespace pgquorum::failover

#include "base/pure.h"
