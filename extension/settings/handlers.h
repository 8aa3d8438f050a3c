// The names of settings, and ALTER SYSTEM on a member.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks {

Handlers SettingsHandlers();

}  // namespace pgquorum::hooks
