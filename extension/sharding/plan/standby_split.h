// Plans an aggregate query on ordinary tables as ranges of its largest table's blocks.
#pragma once

#include "extension/sharding/coordinator.h"

namespace pgquorum::sharding {

// The planner's own plan, unless the query qualifies and this primary has standbys.
PlannedStmt* PlanOverStandbys(Query* query, const PlanRequest& request);

}  // namespace pgquorum::sharding
