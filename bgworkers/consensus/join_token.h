// What system.create_join_token() and system.add_node() share.
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"
#include "transport/token.h"

namespace pgquorum::consensus {

Status CheckTokenLifetime(int64_t seconds);

// The views show no more members than shared memory holds.
Status CheckMemberLimit(std::size_t members_before);

// With a new secret, which the cluster does not know yet.
Result<transport::JoinToken> NewJoinToken(const failover::ClusterState& cluster);

}  // namespace pgquorum::consensus
