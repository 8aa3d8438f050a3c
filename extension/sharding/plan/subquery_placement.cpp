#include "extension/sharding/plan/subquery_placement.h"

#include "extension/sharding/plan/guards.h"
#include "extension/sharding/plan/subquery_node.h"

extern "C" {
#include "optimizer/tlist.h"
}

namespace pgquorum::sharding {
namespace {

bool HasLookups(const PlannedStmt* statement, void* expression) {
  return SubqueryWays(statement, NIL, list_make1(expression), true) != NIL;
}

void FilterAfterJoin(const PlannedStmt* statement, Join* join) {
  // A Memoize may rely on inner_unique.
  if (join->jointype != JOIN_INNER || (join->inner_unique && IsA(innerPlan(join), Memoize))) {
    return;
  }
  for (int kept = 0; kept < list_length(join->joinqual); ++kept) {
    if (List* moved = list_copy_tail(join->joinqual, kept);
        SubqueryWays(statement, moved, NIL, true) != NIL) {
      join->plan.qual = list_concat(moved, join->plan.qual);
      join->joinqual = list_truncate(list_copy(join->joinqual), kept);
      join->inner_unique = false;
    }
  }
}

// For expressions that `owner` had.
Plan* ProjectionAbove(Plan* source, List* targets, const Plan* owner) {
  using ::Result;
  Plan& projection = makeNode(Result)->plan;
  PlaceAbove(projection, source);
  projection.extParam = projection.allParam = bms_union(owner->allParam, source->allParam);
  projection.targetlist = targets;
  return &projection;
}

// `places` point to expressions of `plan`, which become columns of its input.
void ComputeBelow(Plan* plan, const List* places) {
  if (places == NIL) {
    return;
  }
  List* columns = PassedColumns(outerPlan(plan));
  for (Expr** place : Each<Expr*>(places)) {
    columns = add_to_flat_tlist(columns, list_make1(*place));
    *place = AsExpr(makeVarFromTargetEntry(OUTER_VAR, tlist_member(*place, columns)));
  }
  outerPlan(plan) = ProjectionAbove(outerPlan(plan), columns, plan);
}

struct AggregateCall {
  Expr** filter;
  List* arguments;  // the places of those with lookups
};

// A list of AggregateCall. Other window functions choose the rows for their arguments.
List* AggregateCallsOf(const PlannedStmt* statement, const Plan* plan) {
  List* nodes = NIL;
  AnyInTree(list_make2(plan->targetlist, plan->qual), 0, [&](Node* node, int) {
    if (IsA(node, Aggref) || (IsA(node, WindowFunc) && castNode(WindowFunc, node)->winagg)) {
      nodes = list_append_unique_ptr(nodes, node);
    }
    return false;
  });
  List* calls = NIL;
  for (Node* node : Each<Node>(nodes)) {
    const bool plain = IsA(node, Aggref);
    AggregateCall call = {
        plain ? &castNode(Aggref, node)->aggfilter : &castNode(WindowFunc, node)->aggfilter, NIL};
    const List* arguments = plain ? castNode(Aggref, node)->args : castNode(WindowFunc, node)->args;
    for (int i = 0; i < list_length(arguments); ++i) {
      Expr** place = plain ? &list_nth_node(TargetEntry, arguments, i)->expr
                           : reinterpret_cast<Expr**>(&lfirst(list_nth_cell(arguments, i)));
      call.arguments =
          HasLookups(statement, *place) ? lappend(call.arguments, place) : call.arguments;
    }
    calls = lappend(calls, &(*New<AggregateCall>() = call));
  }
  return calls;
}

// The filters come first, so that each runs once and guards its arguments.
void ProjectArguments(const PlannedStmt* statement, Plan* plan) {
  const List* calls = AggregateCallsOf(statement, plan);
  List* filters = NIL;
  for (const AggregateCall* call : Each<AggregateCall>(calls)) {
    if (*call->filter != nullptr &&
        (call->arguments != NIL || HasLookups(statement, *call->filter))) {
      filters = lappend(filters, call->filter);
    }
  }
  ComputeBelow(plan, filters);
  List* arguments = NIL;
  for (const AggregateCall* call : Each<AggregateCall>(calls)) {
    for (Expr** place : Each<Expr*>(*call->filter != nullptr ? call->arguments : NIL)) {
      *place = NullUnless(*call->filter, *place);
    }
    arguments = list_concat(arguments, call->arguments);
  }
  ComputeBelow(plan, arguments);
}

// Then every row is aggregated.
bool FrameHasCurrentRow(const WindowAgg* window) {
  return (window->frameOptions & (FRAMEOPTION_START_OFFSET_FOLLOWING |
                                  FRAMEOPTION_END_OFFSET_PRECEDING | FRAMEOPTION_EXCLUSION)) == 0;
}

// As PostgreSQL does for partitions. WHERE CURRENT OF needs a node for each child of a table.
void ProjectInBranches(Plan* projection, Append* append) {
  List* branches = NIL;
  for (Plan* branch : Each<Plan>(append->appendplans)) {
    branches = lappend(branches, ProjectionAbove(branch, Copy(projection->targetlist), projection));
  }
  append->appendplans = branches;
  append->plan.extParam = bms_union(append->plan.extParam, projection->allParam);
  append->plan.allParam = bms_union(append->plan.allParam, projection->allParam);
  append->plan.targetlist = projection->targetlist = PassedColumns(projection);
}

}  // namespace

void PlaceSubqueries(const PlannedStmt* statement, Plan* plan, bool drains) {
  if (IsA(plan, NestLoop) || IsA(plan, HashJoin) || IsA(plan, MergeJoin)) {
    FilterAfterJoin(statement, reinterpret_cast<Join*>(plan));
  } else if (drains && (IsA(plan, Agg) ||
                        (IsA(plan, WindowAgg) && FrameHasCurrentRow(castNode(WindowAgg, plan))))) {
    ProjectArguments(statement, plan);
  } else if (auto* append = reinterpret_cast<Append*>(outerPlan(plan));
             IsA(plan, Result) && append != nullptr && IsA(append, Append) &&
             append->nasyncplans == 0 && statement->commandType == CMD_SELECT &&
             statement->rowMarks == NIL && !statement->hasModifyingCTE &&
             HasLookups(statement, plan->targetlist)) {
    ProjectInBranches(plan, append);
  }
}

}  // namespace pgquorum::sharding
