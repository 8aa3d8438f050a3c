// The primary keeps its standbys from the groups while it changes the catalogs.
#pragma once

#include "pgcommon/sharding_hooks.h"

namespace pgquorum::sharding {

// Until the transaction ends. Raises if a group that admits standbys cannot be reached.
void BeginCatalogChange(ChangeReach reach = ChangeReach::kDatabase);

}  // namespace pgquorum::sharding
