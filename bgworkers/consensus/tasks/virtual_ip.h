// pgquorum.virtual_ip, for alerts.
#pragma once

#include <string>

#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {

// Why the member cannot hold the addresses; empty if it can, need not, or does not answer.
std::string VirtualIpProblem(const NodeState& state, const failover::Member& member);

}  // namespace pgquorum::consensus
