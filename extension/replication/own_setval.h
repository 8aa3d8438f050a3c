// setval() must not put a replicated sequence on another site's values. PostgreSQL has no hook in
// it, so queries call pgquorum_internal.setval() instead, which rounds the value up first and
// tells the other sites (sql/replication/sequence_setval.sql).
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::replication::server::own_setval {

// Before the query is planned.
void ReplaceCalls(Query* query);

}  // namespace pgquorum::replication::server::own_setval
