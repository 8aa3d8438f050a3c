// What a standby can know to survive every lossless failover, from the members' reports.
#pragma once

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/report.h"

namespace pgquorum::archive {

// The position that the quorum of `rule` has replayed on the timeline of a settled `appointment`;
// zero if unknown.
failover::Lsn QuorumReplay(const failover::Appointment& appointment, const failover::Rule& rule,
                           const failover::PeerViews& peers);

}  // namespace pgquorum::archive

#include "base/pure.h"
