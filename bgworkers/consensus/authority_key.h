// Who holds the key of the cluster's certificate authority: the followers
// (tasks/authority_key.cpp).
#pragma once

#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {

// A follower or the primary that says so in its reports.
bool HoldsAuthorityKey(const NodeState& state, const failover::Member& member);

}  // namespace pgquorum::consensus
