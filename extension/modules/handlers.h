// Notices that a capability is in use, and activates it. Where its module is forbidden or missing,
// what would harm its data is refused.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::modules {

// In _PG_init, after the core's other parts have been attached. It also activates what the server's
// settings name, so that every process inherits it.
void AttachHandlers(bool member);

}  // namespace pgquorum::modules
