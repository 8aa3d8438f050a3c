// The node "Distributed Lookup" is the outer side of a nested loop whose inner side has Distributed
// Scans. It reads its rows ahead, and fetches the scans' rows for all of them at once.
#pragma once

#include "extension/sharding/plan/read_ahead.h"

namespace pgquorum::sharding {

// The scans of its inner side that run for each outer row and can run ahead, and the nodes above
// them.
List* NodesToLookUp(NestLoop* join);

const CustomScanMethods* LookupNodeMethods();
// For each node of a plan, before a run. Without it, rows are only passed on.
void EnableLookupBatches(PlanState* parent, bool to_end);

}  // namespace pgquorum::sharding
