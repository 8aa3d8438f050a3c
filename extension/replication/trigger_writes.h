// A trigger that fires for the rows of another site (ENABLE REPLICA or ALWAYS) must not write
// replicated tables. Such writes would stay at this site, and those that the trigger has made at
// the other site arrive as rows anyway.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::replication::server::trigger_writes {

// In such a trigger, makes the query write no row of a replicated table. Raises if it returns some.
void SkipIfApplying(Query* query);

}  // namespace pgquorum::replication::server::trigger_writes
