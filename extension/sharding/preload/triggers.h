// Lets the module of distributed tables come before triggers, for which PostgreSQL has no hook.
#pragma once

#include "extension/sharding/preload/handlers.h"

namespace pgquorum::hooks {

// After AddSnapshotHandlers().
void AddTriggerHandlers(Handlers& handlers);

}  // namespace pgquorum::hooks
