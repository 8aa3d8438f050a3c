// Gives the planner its ways to read a distributed table or a fragment.
#pragma once

#include "extension/sharding/plan/scan_plan.h"

namespace pgquorum::sharding {

// A fragment stands in a query as a call of pgquorum_internal.fragment(), whose arguments the
// planner treats like those of any function. Its path replaces the call.
RangeTblEntry* FragmentEntry(const ScanPlan& plan, List* outputs, double rows);

// Their values would differ from scan to scan.
void RefuseUseOfSystemColumns(const Query* query, RangeTblEntry* entry);

void SetDistributedPaths(PlannerInfo* root, RelOptInfo* rel, Index index, RangeTblEntry* entry);

}  // namespace pgquorum::sharding
