// What a monitoring role may read on a node that serves no clients: the catalogs, and what
// functions and views make of shared memory. A failover could take any other row back (S3).
//
// Each raises 57P03, and does nothing for other sessions or on a node that serves.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/plannodes.h"
}

namespace pgquorum::member::monitor_guard {

// Also for the queries that functions run.
void CheckQuery(const PlannedStmt* plan);
void CheckUtility(const Node* statement);
void CheckFunction(Oid function);

}  // namespace pgquorum::member::monitor_guard
