// The roles that an administrator gives to nodes, and when a member may change its role.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"
#include "cluster/failover/report.h"

namespace pgquorum::failover {

enum class NodeRole : uint8_t { kFollower, kObserver, kWitness };

const char* ToString(NodeRole role);
// Ignores case. "standby" is the views' word for a follower.
Result<NodeRole> ParseNodeRole(std::string_view text);
NodeRole RoleOf(const MemberInfo& info);

// Refuses a change that would cost the Raft majority or the commit quorum, given who answers now.
Status CheckRoleChange(const ClusterState& cluster, const PeerViews& peers, TimeNs now,
                       const Member& member, NodeRole role);

}  // namespace pgquorum::failover

#include "base/pure.h"
