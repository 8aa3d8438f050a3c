#include "extension/sharding/plan/subplan_calls.h"

#include "extension/sharding/plan/surplus_rows.h"

namespace pgquorum::sharding {
namespace {

// Whether an AND, OR or COALESCE goes on after this argument.
Expr* GoesOn(Node* parent, Node* argument) {
  if (IsA(parent, CoalesceExpr)) {
    NullTest* test = makeNode(NullTest);
    test->arg = AsExpr(argument);
    test->nulltesttype = IS_NULL;
    return AsExpr(test);
  }
  BooleanTest* test = makeNode(BooleanTest);
  test->arg = AsExpr(argument);
  test->booltesttype = is_orclause(parent) ? IS_NOT_TRUE : IS_NOT_FALSE;
  return AsExpr(test);
}

// Whether the test of one branch has this outcome.
Expr* BranchTest(const CaseExpr* choice, const CaseWhen* branch, bool outcome) {
  CaseWhen* only = makeNode(CaseWhen);
  only->expr = branch->expr;
  only->result = AsExpr(makeBoolConst(outcome, false));
  CaseExpr* test = makeNode(CaseExpr);
  test->casetype = BOOLOID;
  test->arg = choice->arg;
  test->args = list_make1(only);
  test->defresult = AsExpr(makeBoolConst(!outcome, false));
  return AsExpr(test);
}

bool HasSubplan(Node* expression) {
  return AnyInTree(expression, 0, [](Node* node, int) { return IsA(node, SubPlan); });
}

void AddCalls(Node* node, const List* outer_guards, List*& calls) {
  if (!HasSubplan(node)) {
    return;
  }
  List* guards = list_copy(outer_guards);
  switch (nodeTag(node)) {
    case T_SubPlan:
      if (!MayRaise(guards)) {
        calls = lappend(calls, &(*New<SubplanCall>() = {castNode(SubPlan, node), guards}));
      }
      break;
    case T_BoolExpr:
    case T_CoalesceExpr:
      for (Node* argument : Each<Node>(IsA(node, BoolExpr) ? castNode(BoolExpr, node)->args
                                                           : castNode(CoalesceExpr, node)->args)) {
        AddCalls(argument, guards, calls);
        guards = lappend(guards, GoesOn(node, argument));
      }
      break;
    case T_CaseExpr: {
      const CaseExpr* choice = castNode(CaseExpr, node);
      AddCalls(AsNode(choice->arg), guards, calls);
      for (const CaseWhen* branch : Each<CaseWhen>(choice->args)) {
        if (choice->arg == nullptr) {  // or a guard could need that value outside of its CASE
          AddCalls(AsNode(branch->expr), guards, calls);
        }
        guards = lappend(guards, BranchTest(choice, branch, true));
        AddCalls(AsNode(branch->result), guards, calls);
        llast(guards) = BranchTest(choice, branch, false);
      }
      AddCalls(AsNode(choice->defresult), guards, calls);
      break;
    }
    // These evaluate all their arguments.
    case T_List:
    case T_TargetEntry:
    case T_FuncExpr:
    case T_OpExpr:
    case T_DistinctExpr:
    case T_NullIfExpr:
    case T_ScalarArrayOpExpr:
    case T_MinMaxExpr:
    case T_RelabelType:
    case T_CoerceViaIO:
    case T_CoerceToDomain:
    case T_NullTest:
    case T_BooleanTest:
    case T_FieldSelect:
    case T_ArrayExpr:
    case T_RowExpr:
      AnyChild(node, 0, [&](Node* child, int) {
        AddCalls(child, guards, calls);
        return false;
      });
      break;
    default:
      break;
  }
}

}  // namespace

List* SubplanCallsOf(Node* expression) {
  List* calls = NIL;
  AddCalls(expression, NIL, calls);
  return calls;
}

}  // namespace pgquorum::sharding
