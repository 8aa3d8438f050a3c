// Reads of replicated tables at the level that pgquorum.read_level names: the first one in a
// transaction waits for other sites (system.begin_read(), sql/replication/replication_reads.sql)
// and then takes its snapshot.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "executor/execdesc.h"
#include "nodes/parsenodes.h"
}

namespace pgquorum::hooks::read_level {

// Before the executor takes the query's snapshot as its own. Raises what the wait raises.
void BeforeQuery(QueryDesc* query);

// COPY of a table has a snapshot that cannot be replaced: refused until the level is reached.
void BeforeCopy(const CopyStmt* statement);

}  // namespace pgquorum::hooks::read_level
