// Internal to the coordinator: how fences, drains and tags limit an appointment. All of it needs
// cluster.recruiting().
#pragma once

#include <optional>
#include <string>

#include "cluster/failover/coordinator.h"

namespace pgquorum::failover {

// An excluded node leads only if an administrator names it, or if it was the primary anyway. A
// barred one never does.
bool MayBeChosen(const ClusterState& cluster, NodeId node);

// The nodes that may not be chosen and why, to be appended to CoordinatorOutput::waiting_for.
std::string Exclusions(const ClusterState& cluster);

// With power fencing or a watchdog, nobody is appointed while the old primary may still run.
// `revoked_at` is when this leader saw the revoke committed.
bool AwaitsOldPrimary(const CoordinatorInputs& in, TimeNs revoked_at, CoordinatorOutput& out);

// While AwaitsOldPrimary(): the entry that has it powered off, once that is due. The successor is
// ready by then, so no machine loses power for a failover that cannot happen.
std::optional<PutRecord> AutomaticFence(const CoordinatorInputs& in, TimeNs revoked_at,
                                        CoordinatorOutput& out);

}  // namespace pgquorum::failover

#include "base/pure.h"
