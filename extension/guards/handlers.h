// The guards that stay in force whichever modules are loaded: they protect the extension's catalog,
// the rows of masked publications, and the data of capabilities that this process may not have.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::guards {

hooks::Handlers GuardHandlers(bool member);

// For a server that pg_upgrade has started.
hooks::Handlers UpgradeHandlers();

}  // namespace pgquorum::guards
