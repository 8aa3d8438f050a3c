// The node "Distributed Lookup" is the outer side of a nested loop whose inner side is a
// Distributed Scan. It reads its rows ahead, and fetches the scan's rows for all of them at once.
#pragma once

#include "extension/sharding/plan/read_ahead.h"

namespace pgquorum::sharding {

const CustomScanMethods* LookupNodeMethods();
// For each node of a plan, before a run to the end. Without it, rows are only passed on.
void EnableLookupBatches(PlanState* parent);

}  // namespace pgquorum::sharding
