// What a backup repository keeps of a cluster's configuration, and what a cluster that is founded
// on a restored copy takes over from it (docs/design/0049-backup.md).
#pragma once

#include <string>
#include <vector>

#include "backup/records.h"
#include "cluster/failover/cluster_state.h"

namespace pgquorum::upgrade {

// Without secrets: of alert channels it has only the names.
backup::ClusterDescription Describe(const failover::ClusterState& cluster);

struct RestoredConfiguration {
  failover::ClusterState former;      // for inheritance.h
  std::vector<std::string> left_out;  // for people
};

// Leaves out what could reach the origin's surroundings, or needs more members than `first_node`.
RestoredConfiguration ForRestoredCluster(const backup::ClusterDescription& description,
                                         const std::string& first_node);

}  // namespace pgquorum::upgrade

#include "base/pure.h"
