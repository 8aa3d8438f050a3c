// What a backend of a multi-master site does before its module is loaded, and to reach that.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks {

Handlers ReplicationHandlers();
// For a server that pg_upgrade has started.
Handlers ReplicationUpgradeHandlers();

}  // namespace pgquorum::hooks
