// Distributed tables: loads their module on first use, and passes the events on to it.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks {

Handlers ShardingHandlers();

}  // namespace pgquorum::hooks
