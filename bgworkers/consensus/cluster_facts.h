// The values of the documented names of kind kShown (cluster/failover/setting_names.h).
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "cluster/failover/cluster_state.h"

namespace pgquorum::consensus {

using ShownFacts = std::map<std::string_view, std::string>;

ShownFacts ClusterFacts(const failover::ClusterState& cluster, failover::NodeId self);

}  // namespace pgquorum::consensus
