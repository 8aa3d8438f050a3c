// The node "Distributed Subquery" takes over the select list and the last conditions of the node
// below it. It reads that node's rows ahead, and fetches at once what the correlated subqueries
// of its first condition, or else of the select list, will read.
#pragma once

#include "extension/sharding/plan/read_ahead.h"

namespace pgquorum::sharding {

// Whether a node above could evaluate its conditions and select list instead.
bool CanGiveUpExpressions(Plan* plan);
// WaysToScans() of the subqueries that a node with these expressions would look up.
List* SubqueryWays(const PlannedStmt* statement, List* conditions, List* targets, bool drained);
// Rewrites expressions of `source` for the node above it, and adds what they need to its output.
List* ReadFromOutput(List* expressions, Plan* source);

const CustomScanMethods* SubqueryNodeMethods();
// For each node of a plan, before a run. Without it, as in EvalPlanQual, nothing is read ahead.
void EnableSubqueryBatches(PlanState* node, bool to_end);

}  // namespace pgquorum::sharding
