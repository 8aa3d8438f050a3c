// Runs PostgreSQL's pg_upgrade from a member's data directory into a new one.
#pragma once

#include "cli/upgrade/old_node.h"

namespace pgquorum::cli {

// initdb, with what pg_upgrade needs to be the same.
Status CreateUpgradeTarget(const OldNode& old, const SetupPlan& plan, int version);

// With --check among the `options` the old server may run. After a failure the logs are in the old
// state directory.
Status RunPgUpgrade(const OldNode& old, const SetupPlan& plan, const ServerDirectory& target,
                    const std::vector<std::string>& options);

}  // namespace pgquorum::cli
