// Who streams from whom, by the members' tags (docs/design/0040-topology.md).
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/report.h"

namespace pgquorum::failover {

inline constexpr char kNoFailoverTag[] = "nofailover";
inline constexpr char kNoLoadBalanceTag[] = "noloadbalance";
inline constexpr char kNoSyncTag[] = "nosync";
inline constexpr char kCloneFromTag[] = "clonefrom";
inline constexpr char kReplicateFromTag[] = "replicatefrom";
inline constexpr char kApplyDelayTag[] = "apply_delay";

// For the boolean tags.
bool HasTag(const ClusterState& cluster, NodeId node, std::string_view tag);

// A whole number and a unit of time, such as "90s" or "2 hours", up to 24 days; "0" needs no unit.
std::optional<uint32_t> ParseApplyDelayMs(std::string_view text);

// Zero unless the node is an observer that no rule counts on.
uint32_t ApplyDelayMs(const ClusterState& cluster, NodeId node);

// Whether the replicatefrom tags lead from `from` to `to`; true if they are the same node.
bool TagsLeadTo(const ClusterState& cluster, NodeId from, NodeId to);

// The standby that the node's replicatefrom tag names. Zero where the tag has no effect: on the
// primary, if it names the primary or no member, or if the tags form a cycle.
NodeId CascadeSource(const ClusterState& cluster, NodeId node);

// A standby receives the appointed timeline, from the primary or through other standbys.
bool ReceivesWal(const ClusterState& cluster, const NodeReport& report);

// Other nodes may stream or copy from this standby: it answers, and replays the appointed timeline.
bool CanBeSource(const ClusterState& cluster, const PeerViews& peers, NodeId node, TimeNs now);

// A standby with the tag clonefrom that can be copied now; zero if there is none.
NodeId CloneSource(const ClusterState& cluster, const PeerViews& peers, TimeNs now);

}  // namespace pgquorum::failover

#include "base/pure.h"
