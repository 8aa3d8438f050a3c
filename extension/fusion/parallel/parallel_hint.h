// Plans SELECT /*+ PARALLEL(n) */ … with n processes: spread over the instances where the plan
// allows it, otherwise as a parallel query of this server.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "optimizer/planner.h"
}

namespace pgquorum::fusion::server {

// Without the hint or the extension, the planner's own plan. 22023 for a malformed hint in a query
// that reads a fusion table.
PlannedStmt* PlanWithParallelHint(planner_hook_type planner, Query* query, const char* text,
                                  int options, ParamListInfo parameters);

}  // namespace pgquorum::fusion::server
