// Replaces query levels by fragments before PostgreSQL plans them. What is left reads the tables
// through paths.h, and gives the same answer.
#pragma once

#include "extension/sharding/coordinator.h"
#include "extension/sharding/plan/merge.h"
#include "extension/sharding/plan/scan_plan.h"

namespace pgquorum::sharding {

PlannedStmt* PlanWithFragments(Query* query, const PlanRequest& request);

// For a level whose FROM is partitioned. Sets the plan's route and inputs.
Split SplitPartitioned(Query* query, const Colocation& colocation, ScanPlan& plan);
// Turns `query` into the merging query, which still locks all tables and checks their privileges.
void InstallSplit(Query* query, const Split& split, ScanPlan plan, double rows);
// Before either: grouped expressions in the form that PostgreSQL 15 to 17 give them. A statement
// with grouping sets stays as it is.
void SpellOutGroups(Query* query);

}  // namespace pgquorum::sharding
