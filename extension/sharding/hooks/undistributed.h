// The rows of a table that was undistributed are all new, so it would look empty to an older
// snapshot. These raise 40001 instead. They need neither a group nor the module.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::sharding {

void CheckUndistributedTables(const QueryDesc* query);
// After it has run: only then is its table locked.
void CheckUndistributedCopy(const CopyStmt* copy);

}  // namespace pgquorum::sharding
