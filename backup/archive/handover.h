// Whether a member may give up its WAL, by a removal or a new base backup.
#pragma once

#include "backup/archive/progress.h"
#include "cluster/failover/cluster_state.h"
#include "cluster/failover/report.h"

namespace pgquorum::archive {

// Whether `node`, whose WAL begins at `floor`, has unarchived segments that no other member is
// known to have. A member that does not answer counts by its last report.
bool HasOnlyCopy(const failover::ClusterState& cluster, const failover::PeerViews& peers,
                 failover::NodeId node, Lsn floor);

}  // namespace pgquorum::archive

#include "base/pure.h"
