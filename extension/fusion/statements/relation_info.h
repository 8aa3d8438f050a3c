#pragma once

#include "pgcommon/pg.h"

struct PlannerInfo;
struct RelOptInfo;

namespace pgquorum::hooks {

// What the planner must know if the relation is a fusion table.
void DescribeFusionTable(PlannerInfo* root, Oid relation, RelOptInfo* info);

}  // namespace pgquorum::hooks
