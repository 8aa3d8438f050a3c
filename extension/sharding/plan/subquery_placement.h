// Moves correlated subqueries to where the node of subquery_node.h can take them. Each still runs
// for the same rows.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Rewrites one node. `drains`: it reads all rows of its outer side.
void PlaceSubqueries(const PlannedStmt* statement, Plan* plan, bool drains);

}  // namespace pgquorum::sharding
