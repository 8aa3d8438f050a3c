// When the primary leaves its region.
#pragma once

#include <optional>
#include <set>

#include "cluster/failover/coordinator.h"

namespace pgquorum::failover {

// Whether another region takes over by itself, at the cost of commits.
bool TakeoverIsAutomatic(const Settings& settings);

// The revoke with which another region takes over from a lost one, once that is due.
std::optional<Revoke> AutomaticTakeover(const CoordinatorInputs& in, CoordinatorOutput& out);

// Where loss is accepted: whether these pledges would lose more than is necessary, or allowed.
bool AwaitsBetterRecruits(const CoordinatorInputs& in, const std::set<NodeId>& pledged,
                          TimeNs revoked_at, CoordinatorOutput& out);

// Whether a node of a region that is preferred to the one of `wanted` is about to pledge.
bool AwaitsBetterRegion(const CoordinatorInputs& in, NodeId wanted, TimeNs complete_at,
                        CoordinatorOutput& out);

}  // namespace pgquorum::failover

#include "base/pure.h"
