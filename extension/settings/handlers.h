// The names of settings, and ALTER SYSTEM on a member.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks {

Handlers SettingsHandlers();
// Under pg_upgrade, which restores the grants that release 0.2.0 stored under short names.
Handlers SettingsUpgradeHandlers();

}  // namespace pgquorum::hooks
