// The handlers of distributed tables, which every session of a coordinator has. They keep track of
// snapshots and catalog changes. The rest links libpq and is in pgquorum_sharding: they load that
// on first use, and pass the events on to it (pgcommon/sharding_hooks.h).
#pragma once

#include "extension/hooks/events.h"
#include "pgcommon/sharding_hooks.h"

namespace pgquorum::sharding {

bool HasShardingObjects();
bool MayHaveShardGroups();
// Raises if the module has another version.
const ModuleHooks* LoadSharding();
// Loads it if a client's database may have shard groups. Null if it is not loaded then.
const ModuleHooks* CoordinatorModule();

}  // namespace pgquorum::sharding
