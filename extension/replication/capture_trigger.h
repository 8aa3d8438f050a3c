// Tools treat the triggers of a replicated table like the application's: they disable them to load
// rows. That must not change which tables are replicated.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/plannodes.h"
#include "tcop/utility.h"
}

namespace pgquorum::replication::server::capture_trigger {

// The statement to run. ENABLE or DISABLE TRIGGER USER or ALL leaves these triggers as they are.
// A statement that takes one away by name raises an alert.
PlannedStmt* Protect(PlannedStmt* statement);

// Call before writing `table`. Raises if it is replicated and session_replication_role keeps its
// triggers from firing.
void RefuseBypass(Oid table);

}  // namespace pgquorum::replication::server::capture_trigger
