// Distributed tables: loads their module on first use, and passes the events on to it.
#pragma once

#include "extension/hooks/events.h"
#include "pgcommon/sharding_hooks.h"

namespace pgquorum::hooks {

Handlers ShardingHandlers(bool member);

bool HasShardingObjects();
bool MayHaveShardGroups();
// Raises if the module has another version.
const sharding::ModuleHooks* LoadSharding();
// Loads it if a client's database may have shard groups. Null if it is not loaded then.
const sharding::ModuleHooks* CoordinatorModule();

}  // namespace pgquorum::hooks
