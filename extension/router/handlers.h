// The sessions of routers.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks {

Handlers RouterHandlers(bool member);

}  // namespace pgquorum::hooks
