// ORDER BY, LIMIT and row locks for the scan of a query level's only table. The nodes above the
// scan stay, and find their work done.
#pragma once

#include "extension/sharding/catalog.h"
#include "extension/sharding/plan/scan_plan.h"
#include "extension/sharding/plan/shipping.h"

namespace pgquorum::sharding {

// For a plan whose `sql` has all conditions of the table.
void AddScanClauses(PlannerInfo* root, RelOptInfo* rel, const Table& table, Shipment& shipment,
                    ScanPlan& plan);

}  // namespace pgquorum::sharding
