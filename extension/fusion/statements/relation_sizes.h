// pg_relation_size() and its siblings measure PostgreSQL's files. Built-in functions have no hook,
// so plans call functions of pgquorum_internal instead, which add the fusion storage. The same
// goes for the functions that maintain the files of BRIN and GIN indexes.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/htup.h"
#include "nodes/parsenodes.h"
}

namespace pgquorum::fusion::server::relation_sizes {

// Before planning.
void ReplaceCalls(Query* query);

// Whether this row of pg_proc is a SQL function that may make such a call. The planner must not
// inline it, because ReplaceCalls() has run by then.
bool MayCall(HeapTuple function);

}  // namespace pgquorum::fusion::server::relation_sizes
