// Gives an upgraded node the configuration that it had, less what the new version does not know.
#pragma once

#include "cli/config/config_carry.h"
#include "cli/upgrade/old_node.h"

namespace pgquorum::cli {

// `files` are the old node's. The new data and state directories exist.
Result<ServerDirectory> CarrySettings(const OldNode& old, SourceFiles files, const SetupPlan& plan,
                                      UndoLog& undo);

// The same for the values of system.set_parameter(), which --set also replaces.
Status AdaptClusterParameters(failover::ClusterState& cluster, const SetupPlan& plan);

}  // namespace pgquorum::cli
