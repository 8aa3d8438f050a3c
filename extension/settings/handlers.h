// The names of settings, and ALTER SYSTEM on a member.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::settings {

hooks::Handlers SettingsHandlers();
// Under pg_upgrade, which restores the grants that release 0.2.0 stored under short names.
hooks::Handlers SettingsUpgradeHandlers();

}  // namespace pgquorum::settings
