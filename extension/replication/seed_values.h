// Rows that a migration seeds get consecutive IDs (sql/replication/sequence_seeds.sql). PostgreSQL
// has no hook in nextval(), so a plan calls pgquorum_internal's functions while that is possible.
#pragma once

#include "pgcommon/utility_call.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::hooks::seed_values {

// Before the query is planned. Returns it, or a changed copy.
Query* ReplaceDraws(Query* query);

// Before a statement or one of its parts runs here, inside its schema change if it is one.
void BeforeStatement(const UtilityCall& call);

}  // namespace pgquorum::hooks::seed_values
