// What the Raft host measures, in the form that shared memory holds for the views.
#pragma once

#include "pgcommon/raft_metrics.h"
#include "raftlog/runtime/host.h"

namespace pgquorum::consensus {

// `previous` is the last result for this host, or empty.
shared::RaftMetricsView RaftMetrics(const raft::HostStatus& status, uint64_t leader_changes,
                                    const shared::RaftMetricsView& previous);

}  // namespace pgquorum::consensus

#include "base/pure.h"
