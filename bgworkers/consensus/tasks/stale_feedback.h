// Bounds the time for which a standby that is away holds back vacuum through its slot.
#pragma once

#include <string>

#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {

// The node has been away for dead_voter_timeout, and the primary still keeps rows for it.
bool HoldsBackVacuum(const NodeState& state, const std::string& node);

}  // namespace pgquorum::consensus
