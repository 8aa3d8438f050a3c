// Statements on fusion tables.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks {

// Few on a server that has never had fusion storage.
Handlers FusionHandlers();

// For a server that pg_upgrade has started.
Handlers FusionUpgradeHandlers();

}  // namespace pgquorum::hooks
