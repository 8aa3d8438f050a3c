// The trigger of replicated tables, for the parts of it that are in other files.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "commands/trigger.h"
}

namespace pgquorum::replication::server {

// One row of a user's statement, before it is written. Raises.
// Without `by_user` it is an apply worker's, whose commit must not wait for other sites.
HeapTuple GuardRow(TriggerData* data, bool by_user = true);

// Of an update. The server then deletes and inserts the row, and fires the trigger for each.
bool LeavesItsPartition(const TriggerData* data);

}  // namespace pgquorum::replication::server
