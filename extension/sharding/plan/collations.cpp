#include "extension/sharding/plan/collations.h"

extern "C" {
#include "parser/parse_collate.h"
}

namespace pgquorum::sharding {
namespace {

// The parser would raise an error where they meet, as they can once a view's columns are expanded.
bool HasDifferentCollateClauses(Node* expression) {
  List* collations = NIL;
  return AnyInTree(expression, 0, [&](Node* node, int) {
    if (IsA(node, CollateExpr)) {
      collations = list_append_unique_oid(collations, exprCollation(node));
    }
    return list_length(collations) > 1;
  });
}

// An expression loses a COLLATE when it is planned or hoisted, and the collation of a UNION ALL in
// each of its branches.
bool ParserAgrees(Node* expression) {
  if (HasDifferentCollateClauses(expression)) {
    return false;
  }
  Node* derived = Copy(expression);
  assign_expr_collations(nullptr, derived);
  return equal(derived, expression);
}

// Whether the parser assigns the collations of its parts independently.
bool SeparatesParts(Node* node) {
  return IsA(node, Query) || IsA(node, FromExpr) || IsA(node, JoinExpr) || IsA(node, TargetEntry) ||
         IsA(node, BoolExpr);
}

// The parser's pass skips the subject of a CASE. It raises an error for an aggregate's sort key or
// direct argument that has no collation, so these are judged before the aggregate.
bool IsJudgedAlone(const Node* part, Node* parent) {
  return IsA(parent, Aggref) ||
         (IsA(parent, CaseExpr) && part == AsNode(castNode(CaseExpr, parent)->arg));
}

// `is_operand`: an enclosing expression covers this node.
bool HasUnstatedCollation(Node* node, bool is_operand) {
  const bool has_operands = IsA(node, List) ? is_operand : !SeparatesParts(node);
  const bool in_part = AnyChild(node, 0, [&](Node* part, int) {
    return HasUnstatedCollation(part, has_operands && !IsJudgedAlone(part, node));
  });
  return in_part || (has_operands && !is_operand && !IsA(node, Var) && !ParserAgrees(node));
}

// The outputs of subqueries and the arguments of aggregates can become sort keys too.
bool HasUnstableSortKey(Node* tree) {
  const auto* query = IsA(tree, Query) ? castNode(Query, tree) : nullptr;
  const List* outputs =
      query == nullptr ? NIL : list_concat_copy(query->targetList, query->returningList);
  return AnyInTree(tree, 0, [outputs](Node* node, int) {
    const auto* target = reinterpret_cast<TargetEntry*>(node);
    return IsA(node, TargetEntry) && MayLoseCollation(AsNode(target->expr)) &&
           (target->ressortgroupref != 0 || !list_member_ptr(outputs, target));
  });
}

}  // namespace

bool HasCollationOfType(Node* value) {
  return exprCollation(value) == get_typcollation(getBaseType(exprType(value)));
}

bool MayLoseCollation(Node* key) {
  if (!IsA(key, CaseExpr)) {
    return false;
  }
  const auto differs = [key](Node* result) {
    return !IsA(result, Param) &&
           (exprCollation(result) != exprCollation(key) || MayLoseCollation(result));
  };
  bool may_lose = differs(AsNode(castNode(CaseExpr, key)->defresult));
  for (const CaseWhen* branch : Each<CaseWhen>(castNode(CaseExpr, key)->args)) {
    may_lose = may_lose || differs(AsNode(branch->result));
  }
  return may_lose;
}

bool HidesCollation(Node* tree) {
  return HasUnstatedCollation(tree, /*is_operand=*/false) || HasUnstableSortKey(tree);
}

}  // namespace pgquorum::sharding
