// Standbys that lag coordinate transactions, while the primary changes its catalogs and fails over.
#pragma once

#include "sharding/sim/world.h"

namespace pgquorum::sharding::sim {

Outcome SimulateStandbys(uint64_t seed);

}  // namespace pgquorum::sharding::sim
