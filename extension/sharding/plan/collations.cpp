#include "extension/sharding/plan/collations.h"

extern "C" {
#include "catalog/pg_collation.h"
#include "optimizer/tlist.h"
}

namespace pgquorum::sharding {
namespace {

// Whether the parser might derive another one from the operands. They lose a COLLATE when they are
// planned or hoisted, and the collation of a UNION ALL in each of its branches.
bool IsUnstated(Oid chosen, const List* operands) {
  List* collations = NIL;
  for (Node* operand : Each(operands)) {
    if (IsA(operand, CollateExpr)) {
      return exprCollation(operand) != chosen;
    }
    // It has none if its own operands conflict.
    if (const Oid own = exprCollation(operand);
        OidIsValid(own) || (OidIsValid(chosen) && type_is_collatable(exprType(operand)))) {
      collations = list_append_unique_oid(collations, own);
    }
  }
  if (list_length(collations) > 1) {
    collations = list_delete_oid(collations, DEFAULT_COLLATION_OID);
  }
  return chosen != (list_length(collations) == 1 ? linitial_oid(collations) : InvalidOid);
}

// A group's planner may reduce it to one result, and then sorts by the collation of that.
bool HidesInCase(const CaseExpr* choice) {
  List* results = list_make1(choice->defresult);
  for (const CaseWhen* branch : Each<CaseWhen>(choice->args)) {
    results = lappend(results, branch->result);
  }
  bool hides = IsUnstated(choice->casecollid, results);
  for (Node* result : Each(results)) {
    hides |= !IsA(result, Param) && exprCollation(result) != choice->casecollid;
  }
  return hides;
}

bool HidesInRow(const RowCompareExpr* rows) {
  bool hides = false;
  for (int i = 0; i < list_length(rows->largs); ++i) {
    hides |= IsUnstated(list_nth_oid(rows->inputcollids, i),
                        list_make2(list_nth(rows->largs, i), list_nth(rows->rargs, i)));
  }
  return hides;
}

// The planner turns COLLATE into a relabeling, which prints as a mere cast.
bool HidesInCast(const RelabelType* cast) {
  Node* operand = AsNode(cast->arg);
  return cast->resultcollid != (type_is_collatable(exprType(operand))
                                    ? exprCollation(operand)
                                    : get_typcollation(cast->resulttype));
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
      return IsUnstated(input, reinterpret_cast<OpExpr*>(node)->args);
    case T_FuncExpr:
      return IsUnstated(input, castNode(FuncExpr, node)->args);
    case T_ScalarArrayOpExpr:
      return IsUnstated(input, castNode(ScalarArrayOpExpr, node)->args);
    case T_MinMaxExpr:
      return IsUnstated(input, castNode(MinMaxExpr, node)->args);
    case T_WindowFunc:
      return IsUnstated(input, castNode(WindowFunc, node)->args);
    case T_Aggref:
      return IsUnstated(input, list_concat(get_tlist_exprs(castNode(Aggref, node)->args, false),
                                           castNode(Aggref, node)->aggdirectargs));
    case T_CoalesceExpr:
      return IsUnstated(exprCollation(node), castNode(CoalesceExpr, node)->args);
    case T_ArrayExpr:
      return IsUnstated(exprCollation(node), castNode(ArrayExpr, node)->elements);
    case T_CaseExpr:
      return HidesInCase(castNode(CaseExpr, node));
    default:
      return OidIsValid(input);
  }
}

}  // namespace pgquorum::sharding
