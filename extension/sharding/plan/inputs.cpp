#include "extension/sharding/plan/inputs.h"

#include "extension/sharding/coordinator.h"
#include "extension/sharding/plan/merge.h"
#include "extension/sharding/plan/printing.h"
#include "pgcommon/compat_planner.h"

extern "C" {
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
#include "rewrite/rewriteManip.h"
}

namespace pgquorum::sharding {
namespace {

bool IsOwnColumn(Node* node, int depth) {
  return IsA(node, Var) && static_cast<int>(castNode(Var, node)->varlevelsup) == depth;
}

bool DependsOnOuterQuery(Query* query) {
  bool uses_cte = false;
  ForEachRangeEntry(
      query, [&](const RangeTblEntry* entry) { uses_cte = uses_cte || entry->rtekind == RTE_CTE; });
  return uses_cte || AnyInTree(query, -1, [](Node* node, int depth) {
           return IsA(node, Var) && static_cast<int>(castNode(Var, node)->varlevelsup) > depth;
         });
}

// SELECT FROM the entry WHERE the conditions that concern it alone; null if it cannot run alone.
Query* QueryOfEntry(Query* query, int index) {
  RangeTblEntry* entry = rt_fetch(index, query->rtable);
  List* members = NIL;
  List* conditions = NIL;
  List* own = NIL;
  FlattenInnerJoins(AsNode(query->jointree), members, conditions);
  for (Node* condition : Each(conditions)) {
    const bool foreign = AnyInTree(condition, 0, [index](Node* node, int) {
      return IsA(node, SubLink) || (IsA(node, Var) && (castNode(Var, node)->varno != index ||
                                                       castNode(Var, node)->varlevelsup != 0));
    });
    own = foreign || contain_volatile_functions(condition) ? own : lappend(own, Copy(condition));
  }
  Query* alone = makeNode(Query);
  alone->commandType = CMD_SELECT;
  alone->hasSubLinks = true;
  compat::CopyRangeEntry(query, entry, alone);
  RangeTblRef* reference = makeNode(RangeTblRef);
  reference->rtindex = index;
  alone->jointree = makeFromExpr(list_make1(reference), AllOf(own));
  ChangeVarNodes(AsNode(alone), index, 1, 0);
  AnyInTree(own, 0, [](Node* node, int) {  // EXPLAIN would look for the join that named the column
    if (IsA(node, Var)) {
      *castNode(Var, node) = *castNode(Var, compat::WithoutOuterJoinMarks(node));
      castNode(Var, node)->varnosyn = 0;
    }
    return false;
  });
  return entry->lateral || DependsOnOuterQuery(alone) ? nullptr : alone;
}

// Columns keep their numbers, and those that the query does not use are null.
bool SelectUsedColumns(Query* query, int index, Query* input) {
  for (int number = 1; number <= list_length(rt_fetch(index, query->rtable)->eref->colnames);
       ++number) {
    input->targetList = lappend(input->targetList,
                                makeTargetEntry(AsExpr(makeBoolConst(false, true)),
                                                static_cast<AttrNumber>(number), nullptr, false));
  }
  return !AnyInTree(query, -1, [&](Node* node, int depth) {
    const auto* column = reinterpret_cast<Var*>(node);
    if (!IsOwnColumn(node, depth) || column->varno != index) {
      return IsOwnColumn(node, depth) &&
             rt_fetch(column->varno, query->rtable)->rtekind == RTE_JOIN;
    }
    if (column->varattno < 1 || !OidIsValid(StorageType(column->vartype)) ||
        column->varcollid != get_typcollation(getBaseType(column->vartype))) {
      return true;
    }
    list_nth_node(TargetEntry, input->targetList, column->varattno - 1)->expr = AsExpr(
        makeVar(1, column->varattno, column->vartype, column->vartypmod, column->varcollid, 0));
    return false;
  });
}

const Plan* Estimate(const Query* query) {
  return standard_planner(Copy(query), nullptr, 0, nullptr)->planTree;
}

enum class InputPlan { kDone, kTooLargeToBroadcast, kUnfit };

InputPlan PlanInputs(Query* query, Query* from, const Movement& movement, const Locus& locus,
                     ScanPlan& plan) {
  const Query* anchor = movement.anchor == 0 ? nullptr : QueryOfEntry(query, movement.anchor);
  const double staying = anchor == nullptr ? locus.rows : Estimate(anchor)->plan_rows;
  from->rtable = Copy(query->rtable);
  for (int i = 0; i < list_length(movement.entries); ++i) {
    const int index = list_nth_int(movement.entries, i);
    Query* input = i < kMaxInputs ? QueryOfEntry(query, index) : nullptr;
    if (input == nullptr || !SelectUsedColumns(query, index, input)) {
      return InputPlan::kUnfit;
    }
    int& key = plan.spec.input_keys[static_cast<Size>(i)];
    for (const Var* column : Each<Var>(locus.keys)) {
      key = column->varno == index ? column->varattno : key;
    }
    const Plan* size = Estimate(input);
    if (size->plan_rows > staying || (key == 0 && size->plan_rows * size->plan_width >
                                                      1024.0 * *Preloaded().broadcast_limit_kb)) {
      return size->plan_rows > staying ? InputPlan::kUnfit : InputPlan::kTooLargeToBroadcast;
    }
    plan.spec.joins |= key == 0 ? kBroadcastJoin : kShuffleJoin;
    // The planner always makes a subplan of this kind, and the scan reads that directly.
    SubLink* link = makeNode(SubLink);
    link->subLinkType = ALL_SUBLINK;
    link->subselect = AsNode(input);
    plan.inputs = lappend(plan.inputs, link);
    List* names = NIL;
    for (String* name : Each<String>(rt_fetch(index, query->rtable)->eref->colnames)) {
      // A dropped column stays without a name, since the joins above do not count it.
      const bool dropped = name->sval[0] == '\0';
      names = lappend(names, dropped ? name : makeString(InputColumn(list_length(names) + 1)));
    }
    NameEntry(rt_fetch(index, from->rtable), InputName(i), names);
  }
  return InputPlan::kDone;
}

}  // namespace

Locus PartitionJoin(Query* query, Query* from, const Colocation& colocation, ScanPlan& plan) {
  const ScanPlan blank = plan;
  for (const bool rehash : {false, true}) {
    plan = blank;
    Movement movement = {.rehash = rehash};
    const Locus locus = colocation.OfJoinTree(query, AsNode(from->jointree), NIL,
                                              colocation.split == nullptr ? &movement : nullptr);
    const InputPlan outcome = locus.partitioned() && movement.entries != NIL
                                  ? PlanInputs(query, from, movement, locus, plan)
                                  : InputPlan::kDone;
    if (outcome == InputPlan::kDone) {
      return locus;
    }
    // Both sides pass the coordinator twice, which only a small result repays.
    if (outcome == InputPlan::kUnfit || !query->hasAggs) {
      break;
    }
  }
  return {};
}

}  // namespace pgquorum::sharding
