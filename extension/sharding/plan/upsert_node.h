// The node "Distributed Upsert" stands below an INSERT … ON CONFLICT and reads its rows ahead. In
// one request, a group inserts each row or locks the one that it conflicts with. PostgreSQL's
// executor then goes through the rows as usual, and finds the answers waiting.
#pragma once

#include "extension/sharding/coordinator.h"

namespace pgquorum::sharding {

// Of an INSERT … ON CONFLICT into a table with a distribution key.
PlannedStmt* PlanUpsert(Query* query, const PlanRequest& request);
// Before a run to the end. Without it, the node only passes rows on.
void EnableUpsertBatches(PlanState* top);

}  // namespace pgquorum::sharding
