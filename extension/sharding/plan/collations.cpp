#include "extension/sharding/plan/collations.h"

extern "C" {
#include "catalog/pg_collation.h"
#include "optimizer/tlist.h"
}

namespace pgquorum::sharding {
namespace {

// Only COLLATE can overrule an operand. The planner removes it, and so does hoisting a value.
bool OverrulesSilently(Oid chosen, const List* operands) {
  bool overrules = false;
  for (Node* operand : Each(OidIsValid(chosen) ? operands : NIL)) {
    if (IsA(operand, CollateExpr)) {
      return false;
    }
    const Oid own = exprCollation(operand);
    // One of a collatable type has none if its own operands conflict.
    overrules |= own != chosen && own != DEFAULT_COLLATION_OID &&
                 (OidIsValid(own) || type_is_collatable(exprType(operand)));
  }
  return overrules;
}

List* ResultsOf(const CaseExpr* choice) {
  List* results = list_make1(choice->defresult);
  for (const CaseWhen* branch : Each<CaseWhen>(choice->args)) {
    results = lappend(results, branch->result);
  }
  return results;
}

bool HidesInRow(const RowCompareExpr* rows) {
  bool hides = false;
  for (int i = 0; i < list_length(rows->largs); ++i) {
    hides |= OverrulesSilently(list_nth_oid(rows->inputcollids, i),
                               list_make2(list_nth(rows->largs, i), list_nth(rows->rargs, i)));
  }
  return hides;
}

// The planner turns COLLATE into a relabeling, which prints as a mere cast.
bool HidesInCast(const RelabelType* cast) {
  const Oid before = exprCollation(AsNode(cast->arg));
  return cast->resultcollid != (OidIsValid(before) ? before : get_typcollation(cast->resulttype));
}

}  // namespace

bool HasCollationOfType(Node* value) {
  return exprCollation(value) == get_typcollation(getBaseType(exprType(value)));
}

bool HidesCollation(Node* node) {
  const Oid input = exprInputCollation(node);
  switch (nodeTag(node)) {
    case T_RelabelType:
      return HidesInCast(castNode(RelabelType, node));
    case T_RowCompareExpr:
      return HidesInRow(castNode(RowCompareExpr, node));
    case T_OpExpr:
    case T_DistinctExpr:
    case T_NullIfExpr:
      return OverrulesSilently(input, reinterpret_cast<OpExpr*>(node)->args);
    case T_FuncExpr:
      return OverrulesSilently(input, castNode(FuncExpr, node)->args);
    case T_ScalarArrayOpExpr:
      return OverrulesSilently(input, castNode(ScalarArrayOpExpr, node)->args);
    case T_MinMaxExpr:
      return OverrulesSilently(input, castNode(MinMaxExpr, node)->args);
    case T_WindowFunc:
      return OverrulesSilently(input, castNode(WindowFunc, node)->args);
    case T_Aggref:
      return OverrulesSilently(input,
                               list_concat(get_tlist_exprs(castNode(Aggref, node)->args, false),
                                           castNode(Aggref, node)->aggdirectargs));
    case T_CoalesceExpr:
      return OverrulesSilently(exprCollation(node), castNode(CoalesceExpr, node)->args);
    case T_ArrayExpr:
      return OverrulesSilently(exprCollation(node), castNode(ArrayExpr, node)->elements);
    case T_CaseExpr:
      return OverrulesSilently(exprCollation(node), ResultsOf(castNode(CaseExpr, node)));
    default:
      return OidIsValid(input);
  }
}

}  // namespace pgquorum::sharding
