#include "extension/sharding/plan/guards.h"

#include "extension/sharding/plan/surplus_rows.h"
#include "extension/sharding/session/function_reach.h"

extern "C" {
#include "catalog/pg_proc.h"
#include "optimizer/optimizer.h"
}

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

// Not if it would make the value vary by row, or could repeat a policy's functions or requests to
// the groups, as a route does. Then a parameter's error is deferred, and a key fails as it does in
// the estimates of a custom plan on one server.
bool IsWorthTesting(Node* guard, Node* value) {
  if (DependsOnRow(value) || DependsOnRow(guard)) {
    return DependsOnRow(value);
  }
  return HasParameter(value) ? !AnyInTree(guard, 0, MayReadGroups)
                             : !MayRaise(guard) || !contain_mutable_functions(guard);
}

List* GuardsFor(Node* value, const List* guards) {
  List* tested = NIL;
  for (Node* guard : Each(guards)) {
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

List* GuardsOf(Node* value) {
  const auto* choice = reinterpret_cast<CaseExpr*>(value);
  const bool guarded = IsA(value, CaseExpr) && choice->arg == nullptr &&
                       list_length(choice->args) == 1 && IsA(choice->defresult, Const) &&
                       castNode(Const, choice->defresult)->constisnull;
  return guarded ? make_ands_implicit(linitial_node(CaseWhen, choice->args)->expr) : NIL;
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

}  // namespace pgquorum::sharding
