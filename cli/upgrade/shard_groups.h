// A sharded system is upgraded cluster by cluster, its coordinator last. An upgraded group counts
// as a copy, so nothing is served by mixed versions, until the upgraded coordinator adopts it.
#pragma once

#include <string>

#include "base/status.h"

namespace pgquorum::cli {

// On the old primary. A dry run only warns of groups that are still to be upgraded.
Status CheckShardGroupsUpgraded(const std::string& data, int version, bool dry_run);

// On the new primary. It only warns: the upgrade is done.
void AdoptUpgradedGroups(const std::string& data);

}  // namespace pgquorum::cli
