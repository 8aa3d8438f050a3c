// Definitions of replicated tables change at every site: a statement that does so is run at the
// others first, in a transaction that ends as this one does
// (bgworkers/replication/remote/site_branches.cpp).
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/plannodes.h"
#include "tcop/utility.h"
}

namespace pgquorum::hooks::replicated_ddl {

// Whether a table, or the one that it is a partition of, is in a multi-master group.
bool IsReplicated(Oid table);

// What Before() has begun; null for a statement of this site alone. May raise.
const char* Before(const PlannedStmt* statement, const char* query, ProcessUtilityContext context);
// Compares what all sites have made of it.
void After(const char* begun);

}  // namespace pgquorum::hooks::replicated_ddl
