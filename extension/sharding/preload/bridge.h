// What the dispatchers do for distributed tables (extension/sharding).
#pragma once

#include "pgcommon/utility_call.h"
#include "pgcommon/sharding_hooks.h"

namespace pgquorum::hooks {

// Null until this process has loaded the module.
const sharding::ModuleHooks* ShardingModule();

PlannedStmt* PlanDistributed(planner_hook_type planner, Query* query, const char* text, int options,
                             ParamListInfo parameters);

// True: call ModuleHooks::after_ddl when the statement has run.
bool BeforeDistributedDdl(UtilityCall& call);

}  // namespace pgquorum::hooks
