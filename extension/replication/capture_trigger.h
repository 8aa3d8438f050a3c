// Tools treat the triggers of a replicated table like the application's: they disable them to load
// rows, and dump them with the table. Neither may change which tables are replicated.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/plannodes.h"
#include "tcop/utility.h"
}

namespace pgquorum::hooks::capture_trigger {

// By the name of the trigger, which may be null.
bool IsOurs(const char* trigger);

// True for a dump's statement about one of these triggers, if its table is not replicated here.
bool SkipsStatement(Node* statement, ProcessUtilityContext context);

// The statement to run. ENABLE or DISABLE TRIGGER USER or ALL leaves these triggers as they are.
// A statement that takes one away by name raises an alert.
PlannedStmt* Protect(PlannedStmt* statement);

// Call before writing `table`. Raises if it is replicated and session_replication_role keeps its
// triggers from firing.
void RefuseBypass(Oid table);

}  // namespace pgquorum::hooks::capture_trigger
