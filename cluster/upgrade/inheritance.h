// What the cluster that a major upgrade or a restore founds takes over from its predecessor: the
// configuration, and nothing about WAL (docs/design/0054).
#pragma once

#include <optional>

#include "cluster/failover/cluster_state.h"

namespace pgquorum::upgrade {

// Snapshots of a ClusterState, in the state directories of the old and of the new primary.
inline constexpr char kExportedFile[] = "exported";
inline constexpr char kInheritedFile[] = "inherited";
inline constexpr std::size_t kMaxSnapshotBytes = std::size_t{256} << 20;

// Nothing when all is done that can be done with the present members. A part that is complete is
// marked in the log, so what an administrator changes afterwards stays.
std::optional<failover::Command> NextInherited(const failover::ClusterState& former,
                                               const failover::ClusterState& heir);

// What does not belong to one member.
bool HasInheritedCommonPart(const failover::ClusterState& heir);
bool HasInheritedAll(const failover::ClusterState& former, const failover::ClusterState& heir);

}  // namespace pgquorum::upgrade

#include "base/pure.h"
