// The executor node "Distributed Scan".
#pragma once

#include "extension/sharding/session/lookups.h"

namespace pgquorum::sharding {

bool IsDistributedScan(Plan* plan);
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
// `to_end`: the executor is about to fetch all rows that are left.
void BeforeRun(QueryDesc* query, bool to_end);

}  // namespace pgquorum::sharding
