// Statements on fusion tables.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks {

// Few on a server that has never had fusion storage.
Handlers FusionHandlers();
// After the router has wrapped built-in functions: its wrappers call PostgreSQL's own.
void WrapFunctionsOfInstance();

// For a server that pg_upgrade has started.
Handlers FusionUpgradeHandlers();

}  // namespace pgquorum::hooks
