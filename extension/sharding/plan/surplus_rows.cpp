#include "extension/sharding/plan/surplus_rows.h"

#include "extension/sharding/plan/extension_calls.h"
#include "extension/sharding/plan/lookup_node.h"
#include "extension/sharding/plan/scan_node.h"
#include "extension/sharding/plan/scan_plan.h"

extern "C" {
#include "optimizer/optimizer.h"
#include "parser/parse_coerce.h"
#include "utils/fmgroids.h"
}

#include <algorithm>
#include <array>
#include <string_view>

namespace pgquorum::sharding {
namespace {

bool IsComparison(std::string_view name) {
  return name.find_first_not_of("<=>") == name.npos;
}

// A comparison, or a test against one pattern. Few of them are marked as leakproof.
bool IsBuiltInTest(const OpExpr* call) {
  return call->opno < FirstGenbkiObjectId && call->opresulttype == BOOLOID &&
         (IsComparison(get_opname(call->opno)) || !DependsOnRow(AsNode(llast(call->args))));
}

// Sums of floats, intervals and money can overflow.
bool IsSimpleAggregate(const Aggref* call) {
  static constexpr auto kNames =
      std::to_array<std::string_view>({"count", "min", "max", "bool_and", "bool_or"});
  const std::string_view name =
      call->aggfnoid < FirstGenbkiObjectId ? get_func_name(call->aggfnoid) : "";
  return name == "sum" || name == "avg" ? call->aggtype == INT8OID || call->aggtype == NUMERICOID
                                        : std::ranges::find(kNames, name) != kNames.end();
}

// Arithmetic with constant divisors, casts of numbers, the commonest functions of text, and
// whatever is computed from times.
bool CanOnlyOverflow(Node* call) {
  static constexpr auto kOfText =
      std::to_array<Oid>({F_BTRIM_TEXT, F_LOWER_TEXT, F_UPPER_TEXT, F_CONCAT});
  const auto* function = reinterpret_cast<FuncExpr*>(call);
  const auto* operation = reinterpret_cast<OpExpr*>(call);
  bool takes_numbers = false;
  if (IsA(call, OpExpr) && operation->opno < FirstGenbkiObjectId) {
    const char* signs = IsA(llast(operation->args), Const) ? "+-*/%" : "+-*";
    takes_numbers = strpbrk(get_opname(operation->opno), signs) != nullptr;
  } else if (IsA(call, FuncExpr) && std::ranges::find(kOfText, function->funcid) != kOfText.end()) {
    return true;
  } else if (IsA(call, FuncExpr) && function->funcid < FirstGenbkiObjectId) {
    takes_numbers = function->funcformat == COERCE_EXPLICIT_CAST ||
                    function->funcformat == COERCE_IMPLICIT_CAST;
  } else {
    return false;
  }
  for (Node* operand : Each(OperandsOf(call))) {
    const TYPCATEGORY category = TypeCategory(exprType(operand));
    if (DependsOnRow(operand) && category != TYPCATEGORY_DATETIME &&
        category != TYPCATEGORY_TIMESPAN && !(takes_numbers && category == TYPCATEGORY_NUMERIC)) {
      return false;
    }
  }
  return true;
}

bool JoinAllowsSurplusRows(Plan* join, List* clauses, bool anew) {
  return !MayRaise(list_make2(clauses, reinterpret_cast<Join*>(join)->joinqual)) &&
         AllowsSurplusRows(outerPlan(join), anew) &&
         AllowsSurplusRows(innerPlan(join), anew || IsA(join, NestLoop));
}

bool ScanAllowsSurplusRows(const ScanPlan& scan, bool anew) {
  return scan.spec.lock == kNoRowLock && !scan.spec.writes &&
         !(anew && (scan.spec.may_raise || scan.inputs != NIL ||
                    MayRaise(list_make3(scan.parameters, scan.route, scan.recheck))));
}

}  // namespace

bool DependsOnRow(void* expression) {
  return AnyInTree(expression, 0, [](Node* node, int) {
    return IsA(node, Var) || IsA(node, Aggref) || IsA(node, CaseTestExpr) ||
           (IsA(node, Param) && castNode(Param, node)->paramkind != PARAM_EXTERN);
  });
}

bool HasParameter(void* expression) {
  return AnyInTree(expression, 0, [](Node* node, int) { return IsA(node, Param); });
}

// A leakproof function fails for no value. A generic plan evaluates a call with a parameter only
// when a row reaches it.
bool NodeMayRaise(Node* node, int /*depth*/) {
  switch (nodeTag(node)) {
    case T_Query:
      return DependsOnRow(castNode(Query, node)->limitCount) ||
             DependsOnRow(castNode(Query, node)->limitOffset);
    case T_List:
    case T_TargetEntry:
    case T_FromExpr:
    case T_JoinExpr:
    case T_RangeTblRef:
    case T_SortGroupClause:
    case T_Var:
    case T_Const:
    case T_Param:
    case T_SQLValueFunction:
    case T_BoolExpr:
    case T_RelabelType:
    case T_NullTest:
    case T_BooleanTest:
    case T_CaseExpr:
    case T_CaseTestExpr:
    case T_CoalesceExpr:
    case T_RowExpr:
      return false;
    case T_ArrayExpr:
      return castNode(ArrayExpr, node)->multidims;
    case T_Aggref:
      return !IsSimpleAggregate(castNode(Aggref, node));
    case T_OpExpr:
    case T_FuncExpr:
    case T_DistinctExpr:
    case T_ScalarArrayOpExpr:
    case T_RowCompareExpr:
      return !(IsA(node, OpExpr) && IsBuiltInTest(castNode(OpExpr, node))) &&
             check_functions_in_node(
                 node,
                 [](Oid function, void* call) {
                   return !get_func_leakproof(function) && function != F_LENGTH_TEXT &&
                          function != F_CARDINALITY &&
                          (function >= FirstGenbkiObjectId || DependsOnRow(AsNode(call)) ||
                           HasParameter(call));
                 },
                 node);
    default:
      return true;
  }
}

bool MayRejectRow(void* tree) {
  return DependsOnRow(tree) && AnyInTree(tree, 0, [](Node* node, int depth) {
           return NodeMayRaise(node, depth) && !CanOnlyOverflow(node);
         });
}

bool MayRaise(void* tree) {
  return AnyInTree(tree, 0, NodeMayRaise) || contain_volatile_functions(AsNode(tree));
}

bool AllowsSurplusRuns(Plan* scan) {
  return ScanAllowsSurplusRows(ScanPlan::From(castNode(CustomScan, scan)), true);
}

bool AllowsSurplusRows(Plan* plan, bool anew) {
  check_stack_depth();
  if (plan->initPlan != NIL || MayRaise(list_make2(plan->targetlist, plan->qual))) {
    return false;
  }
  switch (nodeTag(plan)) {
    case T_SeqScan:
      return true;
    case T_IndexScan:
      return !anew || !MayRaise(castNode(IndexScan, plan)->indexqualorig);
    case T_IndexOnlyScan:
      return !anew || !MayRaise(castNode(IndexOnlyScan, plan)->indexqual);
    case T_BitmapHeapScan:
      return !anew || !MayRaise(castNode(BitmapHeapScan, plan)->bitmapqualorig);
    case T_ValuesScan:
      return !MayRaise(castNode(ValuesScan, plan)->values_lists);
    // These three have all their rows before they return the first.
    case T_FunctionScan:
      return !anew;
    case T_Sort:
    case T_Hash:
      return !anew || AllowsSurplusRows(outerPlan(plan), anew);
    case T_Agg:
    case T_Material:
    case T_Memoize:
    case T_Unique:
    case T_IncrementalSort:
      return AllowsSurplusRows(outerPlan(plan), anew);
    case T_Result:
      return outerPlan(plan) != nullptr &&
             reinterpret_cast<::Result*>(plan)->resconstantqual == nullptr &&
             AllowsSurplusRows(outerPlan(plan), anew);
    case T_Limit:
      return !(anew && DependsOnRow(AsNode(list_make2(castNode(Limit, plan)->limitCount,
                                                      castNode(Limit, plan)->limitOffset)))) &&
             AllowsSurplusRows(outerPlan(plan), anew);
    case T_SubqueryScan:
      return AllowsSurplusRows(castNode(SubqueryScan, plan)->subplan, anew);
    case T_NestLoop:
      return JoinAllowsSurplusRows(plan, NIL, anew);
    case T_HashJoin:
      return JoinAllowsSurplusRows(plan, castNode(HashJoin, plan)->hashclauses, anew);
    case T_MergeJoin:
      return JoinAllowsSurplusRows(plan, castNode(MergeJoin, plan)->mergeclauses, anew);
    case T_CustomScan:
      return IsDistributedScan(plan)
                 ? ScanAllowsSurplusRows(ScanPlan::From(castNode(CustomScan, plan)), anew)
                 : castNode(CustomScan, plan)->methods == LookupNodeMethods() &&
                       AllowsSurplusRows(outerPlan(plan), anew);
    default:
      bool allows = BranchesOf(plan) != NIL;
      for (Plan* branch : Each<Plan>(BranchesOf(plan))) {
        allows = allows && AllowsSurplusRows(branch, true);
      }
      return allows;
  }
}

}  // namespace pgquorum::sharding
