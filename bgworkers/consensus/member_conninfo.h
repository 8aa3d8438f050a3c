// How a process of this node logs in to a member's server.
#pragma once

#include <string>

#include "bgworkers/consensus/postgres/postgres_config.h"
#include "cluster/failover/cluster_state.h"

namespace pgquorum::consensus {

// All but the address. It asks for the member's recorded key, and so depends on none of the
// server's ssl_* settings, which are the user's.
Upstream MemberLogin(const failover::ClusterState& cluster, failover::NodeId member,
                     const std::string& application_name);

// As pgquorum_replicator, with this node's certificate; it names no database.
std::string MemberConninfo(const failover::ClusterState& cluster, const failover::Member& member,
                           const std::string& application_name);

}  // namespace pgquorum::consensus
