// The limits of lag. For max_failover_lag, in asynchronous mode: the primary's reports end with it,
// and are forgotten by whoever restarts; so while a standby lags too far, the primary's position is
// kept in the log.
#pragma once

#include <optional>

#include "cluster/failover/coordinator.h"

namespace pgquorum::failover {

// The entry to propose if a standby lags too far and the log does not show that yet.
std::optional<PutRecord> RecordPrimaryEnd(const CoordinatorInputs& in);

// The entry to propose if the primary has written since the last one. A machine that is reverted to
// before it lacks an entry that it has confirmed, which Raft notices.
std::optional<PutRecord> RecordProgress(const CoordinatorInputs& in);
bool IsProgressRecord(const Command& command);

// In asynchronous mode, a node whose WAL ends at `end` lacks too much to be promoted automatically.
bool LagsTooFar(const CoordinatorInputs& in, Lsn end);

// The target of a draining switchover is still within max_switchover_lag, so writes may pause.
bool TargetKeepsUp(const ClusterState& cluster, const PeerViews& peers,
                   const FailoverRequest& request);

}  // namespace pgquorum::failover

#include "base/pure.h"
