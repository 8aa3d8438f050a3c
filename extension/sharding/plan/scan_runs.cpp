#include "extension/sharding/plan/scan_runs.h"

#include "extension/sharding/plan/subquery_node.h"
#include "extension/sharding/plan/lookup_node.h"
#include "extension/sharding/plan/scan_node.h"
#include "extension/sharding/plan/surplus_rows.h"
#include "pgcommon/compat_modify.h"

namespace pgquorum::sharding {
namespace {

struct ScanRun {
  PlanState* scan;
  Lookup* lookup;
};

List* RunsOfBranches(PlanState* node, PartitionPruneState* pruning, const List* ways) {
  const std::span<PlanState*> branches = BranchesOf(node);
  const int count = static_cast<int>(branches.size());
  const Bitmapset* chosen = pruning != nullptr && pruning->do_exec_prune && count > 0
                                ? compat::MatchingBranches(pruning)
                                : bms_add_range(nullptr, 0, count - 1);
  List* runs = NIL;
  for (int i = bms_next_member(chosen, -1); i >= 0; i = bms_next_member(chosen, i)) {
    runs = list_concat(runs, RunsBelow(branches[static_cast<Size>(i)], ways));
  }
  return runs;
}

}  // namespace

List* WaysToScans(const Bitmapset* parameters, Plan* plan, bool limited, bool optional) {
  check_stack_depth();
  if (plan == nullptr || plan->initPlan != NIL || !bms_overlap(plan->extParam, parameters) ||
      (IsA(plan, Result) && reinterpret_cast<::Result*>(plan)->resconstantqual != nullptr)) {
    return NIL;
  }
  List* below = NIL;
  switch (nodeTag(plan)) {
    case T_CustomScan:
      if (castNode(CustomScan, plan)->methods == SubqueryNodeMethods() ||
          castNode(CustomScan, plan)->methods == LookupNodeMethods()) {
        below = WaysToScans(parameters, outerPlan(plan), limited, optional);
        break;
      }
      return CanLookUpAhead(plan) && (!optional || AllowsSurplusRuns(plan)) ? list_make1(plan)
                                                                            : NIL;
    case T_SubqueryScan:
      below = WaysToScans(parameters, castNode(SubqueryScan, plan)->subplan, limited, optional);
      break;
    case T_NestLoop:
    case T_HashJoin:
    case T_MergeJoin:
      // A join skips one side if the other is empty. Further parameters may have no value yet.
      for (Plan* side : {outerPlan(plan), innerPlan(plan)}) {
        if (bms_is_subset(side->extParam, parameters)) {
          below = list_concat(below, WaysToScans(parameters, side, true, true));
        }
      }
      break;
    case T_Limit:
      // With a count of 0, nothing below it runs.
      below = WaysToScans(parameters, outerPlan(plan), true,
                          optional || DependsOnRow(castNode(Limit, plan)->limitCount));
      break;
    case T_Hash:
    case T_Material:
    case T_Result:
    case T_Memoize:
    case T_Sort:
    case T_Agg:
    case T_Unique:
      below = WaysToScans(parameters, outerPlan(plan), limited, optional);
      break;
    default:
      for (Plan* branch : Each<Plan>(BranchesOf(plan))) {
        below = list_concat(below, WaysToScans(parameters, branch, limited, optional || limited));
      }
  }
  return below == NIL ? NIL : lcons(plan, below);
}

List* RunsBelow(PlanState* node, const List* ways) {
  if (node == nullptr || !list_member_ptr(ways, node->plan)) {
    return NIL;
  }
  if (IsA(node, AppendState)) {
    return RunsOfBranches(node, castNode(AppendState, node)->as_prune_state, ways);
  }
  if (IsA(node, MergeAppendState)) {
    return RunsOfBranches(node, castNode(MergeAppendState, node)->ms_prune_state, ways);
  }
  if (IsDistributedScan(node->plan)) {
    return list_make1(&(*New<ScanRun>() = {node, NextLookup(node)}));
  }
  if (IsA(node, SubqueryScanState)) {
    return RunsBelow(castNode(SubqueryScanState, node)->subplan, ways);
  }
  return list_concat(RunsBelow(outerPlanState(node), ways), RunsBelow(innerPlanState(node), ways));
}

// The scans share their snapshot, so the first can ask for all.
void LookupBatch::Fetch() const {
  List* lookups = NIL;
  PlanState* first = nullptr;
  for (const List* runs : Each<List>(runs_)) {
    for (const ScanRun* run : Each<ScanRun>(runs)) {
      first = first != nullptr ? first : run->scan;
      lookups = lappend(lookups, run->lookup);
    }
  }
  if (list_length(lookups) > 1) {
    LookUpAhead(first, lookups);
  }
}

TupleTableSlot* LookupBatch::Take() {
  EndTurn();
  expected_ = is_used_up() ? NIL : static_cast<List*>(list_nth(runs_, rows_.taken()));
  for (const ScanRun* run : Each<ScanRun>(expected_)) {
    ExpectLookup(run->scan, run->lookup);
  }
  return rows_.Take();
}

void LookupBatch::EndTurn() {
  for (const ScanRun* run : Each<ScanRun>(std::exchange(expected_, NIL))) {
    ExpectLookup(run->scan, nullptr);
  }
}

void LookupBatch::Rescan(PlanState* source) {
  size_ = first_size_;
  rows_.Rescan(source);
}

}  // namespace pgquorum::sharding
