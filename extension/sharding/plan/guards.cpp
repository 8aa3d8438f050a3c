#include "extension/sharding/plan/guards.h"

#include "extension/sharding/plan/surplus_rows.h"

extern "C" {
#include "optimizer/optimizer.h"
}

namespace pgquorum::sharding {
namespace {

// PostgreSQL's planner evaluates a value in spite of the guards that are left out here. They would
// make it vary by row, or repeat the calls of a policy's functions.
bool IsWorthTesting(Node* guard, Node* value) {
  if (DependsOnRow(value)) {
    return true;
  }
  return !DependsOnRow(guard) &&
         (HasParameter(value) || !MayRaise(guard) || !contain_mutable_functions(guard));
}

List* GuardsFor(Node* value, const List* guards) {
  List* tested = NIL;
  for (Node* guard : Each(guards != NIL && CanFail(value) ? guards : NIL)) {
    tested = IsWorthTesting(guard, value) ? lappend(tested, guard) : tested;
  }
  return tested;
}

}  // namespace

bool CanFail(void* value) {
  return MayRaise(value) || contain_mutable_functions(AsNode(value));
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

bool MayBeGuarded(Node* value) {
  if (!IsA(value, CaseExpr)) {
    return false;
  }
  Expr* otherwise = castNode(CaseExpr, value)->defresult;
  return IsA(otherwise, Const) && castNode(Const, otherwise)->constisnull;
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

// Bad data, a domain's constraint, an unknown name, or RAISE.
bool IsErrorOfValue(std::string_view sqlstate) {
  const std::string_view kind = sqlstate.substr(0, 2);
  return kind == "22" || kind == "23" || kind == "42" || kind == "P0";
}

}  // namespace pgquorum::sharding
