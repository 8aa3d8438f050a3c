// The executor node "Distributed Scan".
#pragma once

#include "extension/sharding/session/lookups.h"

namespace pgquorum::sharding {

bool IsLockingScan(Plan* plan);

// For the inner side of a nested loop (lookup_node.h).
bool CanLookUpAhead(Plan* plan);
// What the scan would ask with the present values of its parameters.
Lookup* NextLookup(PlanState* scan);
void LookUpAhead(PlanState* scan, const List* lookups);
// For its next run; null if there is none.
void ExpectLookup(PlanState* scan, const Lookup* lookup);

// Takes the statement's snapshots at the groups that its scans can need.
void AfterExecutorStart(QueryDesc* query);
// The executor is about to fetch all rows that are left.
void BeforeFullRun(QueryDesc* query);

}  // namespace pgquorum::sharding
