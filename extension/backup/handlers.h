// The sessions of backup jobs.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::backup::server {

hooks::Handlers BackupHandlers();

}  // namespace pgquorum::backup::server
