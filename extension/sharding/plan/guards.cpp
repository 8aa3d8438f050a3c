#include "extension/sharding/plan/guards.h"

#include "extension/sharding/plan/surplus_rows.h"
#include "extension/sharding/session/function_reach.h"

extern "C" {
#include "catalog/pg_proc.h"
#include "optimizer/optimizer.h"
}

#include <algorithm>
#include <array>

namespace pgquorum::sharding {
namespace {

bool MayReadGroups(Node* node, int /*depth*/) {
  return check_functions_in_node(
      node,
      [](Oid function, void*) {
        return function >= FirstNormalObjectId && func_volatile(function) == PROVOLATILE_STABLE &&
               ReachOfFunction(function) == FunctionReach::kDistributedTables;
      },
      nullptr);
}

// A custom plan on one server evaluates the value in spite of the guards that are left out here.
// They would make it vary by row, or repeat the calls of a policy's functions, or requests to the
// groups.
bool IsWorthTesting(Node* guard, Node* value) {
  if (DependsOnRow(value) || DependsOnRow(guard)) {
    return DependsOnRow(value);
  }
  return HasParameter(value) ? !AnyInTree(guard, 0, MayReadGroups)
                             : !MayRaise(guard) || !contain_mutable_functions(guard);
}

List* GuardsFor(Node* value, const List* guards) {
  List* tested = NIL;
  for (Node* guard : Each(guards != NIL && CanFail(value) ? guards : NIL)) {
    tested = IsWorthTesting(guard, value) ? lappend(tested, guard) : tested;
  }
  return tested;
}

}  // namespace

bool IsLeaf(Node* node) {
  return IsA(node, Const) || IsA(node, Param) || IsA(node, Var) || IsA(node, SQLValueFunction) ||
         (IsA(node, FuncExpr) && castNode(FuncExpr, node)->args == NIL &&
          castNode(FuncExpr, node)->funcid < FirstGenbkiObjectId);
}

bool CanFail(void* value) {
  return value != nullptr && !IsLeaf(AsNode(value)) &&
         (MayRaise(value) || contain_mutable_functions(AsNode(value)));
}

Expr* NullUnless(Expr* condition, Expr* value) {
  CaseWhen* branch = makeNode(CaseWhen);
  branch->expr = condition;
  branch->result = value;
  CaseExpr* choice = makeNode(CaseExpr);
  choice->casetype = exprType(AsNode(value));
  choice->casecollid = exprCollation(AsNode(value));
  choice->args = list_make1(branch);
  choice->defresult =
      AsExpr(makeNullConst(choice->casetype, exprTypmod(AsNode(value)), choice->casecollid));
  return AsExpr(choice);
}

Node* Guarded(Node* value, const List* guards) {
  List* tested = GuardsFor(value, guards);
  return tested == NIL ? value : AsNode(NullUnless(make_ands_explicit(tested), AsExpr(value)));
}

Node* WithoutGuards(Node* guarded) {
  return AsNode(linitial_node(CaseWhen, castNode(CaseExpr, guarded)->args)->result);
}

void KeyUses::Add(const List* guards, bool conditional) {
  List* tested = GuardsFor(key_, guards);
  conditions_ = list_append_unique(conditions_, make_ands_explicit(tested));
  certain_ = certain_ || (tested == NIL && !conditional);
  conditional_ = conditional_ || conditional;
}

List* KeyUses::GuardedRoute() const {
  return certain_ || conditions_ == NIL
             ? route_
             : list_make1(NullUnless(make_orclause(conditions_), AsExpr(key_)));
}

// A function may raise any code. Holding one back is safe: the scan computes the value again.
bool IsErrorOfValue(std::string_view sqlstate) {
  static constexpr auto kOfServer =
      std::to_array<std::string_view>({"08", "0A", "25", "40", "53", "54", "55", "57", "58", "XX"});
  return std::ranges::find(kOfServer, sqlstate.substr(0, 2)) == kOfServer.end();
}

}  // namespace pgquorum::sharding
