// All deliberate defects by name: the policies' (cluster/failover/bug.h, only in
// failover_sim_bugs) and those of the world around them.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "cluster/failover/bug.h"
#include "cluster/failover/sim/world.h"

namespace pgquorum::failover::sim {

std::vector<std::string> BugNames();
// False when the name is unknown to this program. "none" turns the policies' defects off.
bool EnableBug(std::string_view name, WorldBugs& world);

// For the simulator of a pair, which shares the defective policies.
Bug& EnabledBug();

}  // namespace pgquorum::failover::sim

#include "base/pure.h"
