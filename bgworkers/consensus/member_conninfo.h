// How a process of this node logs in to another member's server.
#pragma once

#include <string>

#include "cluster/failover/cluster_state.h"

namespace pgquorum::consensus {

// As pgquorum_replicator, with this node's certificate; it names no database.
std::string MemberConninfo(const failover::ClusterState& cluster, const failover::Member& member,
                           const std::string& application_name);

}  // namespace pgquorum::consensus
