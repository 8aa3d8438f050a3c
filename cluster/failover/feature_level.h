// Which Raft commands the members can apply. A node skips a command that it does not know, so a new
// one must not be proposed while an older release is among the members.
#pragma once

#include <cstdint>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"
#include "cluster/failover/commands.h"
#include "cluster/failover/report.h"

namespace pgquorum::failover {

// Release 0.1.0 reports none, which reads as 0. Level 1 has PutRecord, Audited, and node
// names with capitals and hyphens. Level 2 has physical failover slots and the virtual IP.
inline constexpr uint32_t kFeatureLevel = 2;
inline constexpr uint32_t kPhysicalSlotsLevel = 2;
inline constexpr uint32_t kVirtualIpLevel = 2;

// Whether a data member has not reported at least this level.
bool HasDataMemberBelow(uint32_t level, const ClusterState& cluster, const PeerViews& peers);

// The lowest level at which a node can hold this state.
uint32_t RequiredFeatureLevel(const ClusterState& cluster);

// 55000, naming a member, unless every member is known to apply the command.
Status CheckMembersSupport(const Command& command, const ClusterState& cluster,
                           const PeerViews& peers);

}  // namespace pgquorum::failover

#include "base/pure.h"
