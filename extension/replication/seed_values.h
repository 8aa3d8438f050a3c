// Rows that a migration seeds get consecutive IDs (sql/replication/sequence_seeds.sql). PostgreSQL
// has no hook in nextval(), so a plan calls pgquorum_internal's functions while that is possible.
#pragma once

#include "pgcommon/utility_call.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::replication::server::seed_values {

// Before the query is planned. Returns it, or a changed copy.
Query* ReplaceDraws(Query* query);

// Runs a statement or one of its parts here, inside its schema change if it is one.
void RunStatement(const pg::UtilityCall& call, hooks::RunUtility execute);

}  // namespace pgquorum::replication::server::seed_values
