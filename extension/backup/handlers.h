// The sessions of backup jobs.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks {

Handlers BackupHandlers();

}  // namespace pgquorum::hooks
