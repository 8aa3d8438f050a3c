// Readers beside one-phase and two-phase commits and a moving chunk. The barrier and the common
// snapshot are the shipped ones; the rules for a read at one group are a model.
#pragma once

#include "sharding/sim/world.h"

namespace pgquorum::sharding::sim {

Outcome SimulateSnapshots(uint64_t seed);

}  // namespace pgquorum::sharding::sim
