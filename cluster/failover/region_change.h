// Which regions, and which settings of regions, are accepted.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

// 42704 unless the region exists.
Status CheckRegionExists(const ClusterState& cluster, const std::string& region);

// Gives the region these members. Without any it is dropped.
Result<PutRecord> PlanRegion(const ClusterState& cluster, const std::string& region,
                             const std::vector<std::string>& nodes);

// Whether `after`, the settings once `key` has changed, fit each other and the regions.
Status CheckRegionSettings(const ClusterState& cluster, std::string_view key,
                           const Settings& after);

}  // namespace pgquorum::failover

#include "base/pure.h"
