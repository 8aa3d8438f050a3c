// Plans SELECT /*+ PARALLEL(n) */ … with n processes: spread over the instances where the plan
// allows it, otherwise as a parallel query of this server.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "optimizer/planner.h"
}

namespace pgquorum::fusion::server {

// The n of the query's hint; 0 if it has none, or one that is malformed.
int HintedDop(const Query* query, const char* text);

// Without the hint, the planner's own plan. 22023 for a hint that is malformed.
PlannedStmt* PlanWithParallelHint(planner_hook_type planner, Query* query, const char* text,
                                  int options, ParamListInfo parameters);

}  // namespace pgquorum::fusion::server
