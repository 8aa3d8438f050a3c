#include "extension/sharding/plan/shipping.h"

#include "extension/sharding/catalog.h"
#include "extension/sharding/codec.h"
#include "extension/sharding/plan/casts.h"
#include "extension/sharding/plan/collations.h"
#include "extension/sharding/plan/extension_calls.h"
#include "extension/sharding/plan/guards.h"
#include "extension/sharding/plan/parameters.h"
#include "extension/sharding/plan/surplus_rows.h"
#include "extension/sharding/plan/text_search.h"
#include "extension/sharding/plan/using_joins.h"

extern "C" {
#include "catalog/pg_constraint.h"
#include "catalog/pg_proc.h"
#include "optimizer/optimizer.h"
#include "parser/parse_coerce.h"
#include "parser/parsetree.h"
#include "utils/fmgroids.h"
}

#include <algorithm>
#include <array>

namespace pgquorum::sharding {
namespace {

bool IsPlain(Node* expression) {
  const Oid type = exprType(expression);
  const bool leaf = IsA(expression, Var) || IsA(expression, Param);
  const Oid stored = StorageType(type);
  return (stored == type || (leaf && stored == getBaseType(type))) &&
         exprCollation(expression) < FirstNormalObjectId;
}

bool IsStoredLeaf(Node* node) {
  return ((IsA(node, Var) && castNode(Var, node)->varattno > 0) ||
          (IsA(node, Param) && castNode(Param, node)->paramkind != PARAM_MULTIEXPR)) &&
         OidIsValid(StorageType(exprType(node)));
}

bool IsEnumLeaf(void* node) {
  return IsStoredLeaf(AsNode(node)) && type_is_enum(exprType(AsNode(node)));
}

bool CallsForeignFunction(Node* node) {
  return check_functions_in_node(
      node,
      [](Oid function, void*) {
        return function >= FirstGenbkiObjectId || func_volatile(function) != PROVOLATILE_IMMUTABLE;
      },
      nullptr);
}

// A group can tell enums apart, but not order them.
bool CanCompare(List* clauses, List* targets, bool orders) {
  for (SortGroupClause* clause : Each<SortGroupClause>(clauses)) {
    Node* expression = get_sortgroupclause_expr(clause, targets);
    if (Max(clause->eqop, clause->sortop) >= FirstGenbkiObjectId ||
        (!IsPlain(expression) && (orders || !IsEnumLeaf(expression)))) {
      return false;
    }
  }
  return true;
}

bool IsGroupedByPrimaryKey(const Query* query, int table, List* groups) {
  const RangeTblEntry* entry = rt_fetch(table, query->rtable);
  List* constraints = NIL;
  return entry->rtekind == RTE_RELATION &&
         check_functional_grouping(entry->relid, static_cast<Index>(table), 0, groups,
                                   &constraints);
}

bool HasUngroupedColumn(Node* node, const Query* query, List* groups) {
  if (IsA(node, Aggref) || IsA(node, Query) || list_member(groups, node)) {
    return false;
  }
  if (const auto* column = reinterpret_cast<Var*>(node); IsA(node, Var)) {
    return column->varlevelsup == 0 && !IsGroupedByPrimaryKey(query, column->varno, groups);
  }
  return AnyChild(node, 0,
                  [&](Node* child, int) { return HasUngroupedColumn(child, query, groups); });
}

// A join's merged column also matches its definition, but not once that is split or guarded.
bool MatchesGroupBy(Query* query) {
  return query->groupClause == NIL ||
         !HasUngroupedColumn(AsNode(list_make2(query->targetList, query->havingQual)), query,
                             get_sortgrouplist_exprs(query->groupClause, query->targetList));
}

bool Ships(Node* node);

bool QueryShips(Query* query) {
  List* targets = query->targetList;
  bool ships = JoinsArePrintable(query) && MatchesGroupBy(query) &&
               CanCompare(query->sortClause, targets, true) &&
               CanCompare(query->groupClause, targets, false) &&
               CanCompare(query->distinctClause, targets, false);
  for (const WindowClause* window : Each<WindowClause>(query->windowClause)) {
    ships = ships && CanCompare(window->partitionClause, targets, false) &&
            CanCompare(window->orderClause, targets, true);
  }
  for (const TargetEntry* target :
       Each<TargetEntry>(list_concat_copy(targets, query->returningList))) {
    ships = ships && (IsStoredLeaf(AsNode(target->expr)) || Ships(AsNode(target->expr)));
  }
  return ships && !AnyChild(AsNode(query), 0, [query](Node* child, int) {
           return child != AsNode(query->targetList) && child != AsNode(query->returningList) &&
                  !Ships(child);
         });
}

bool IsKnownExpression(Node* node) {
  switch (nodeTag(node)) {
    case T_Var:
    case T_Param:
      return IsStoredLeaf(node);
    case T_OpExpr:
    case T_DistinctExpr:
    case T_NullIfExpr:
      return reinterpret_cast<OpExpr*>(node)->opno < FirstGenbkiObjectId;
    case T_ScalarArrayOpExpr:
      return castNode(ScalarArrayOpExpr, node)->opno < FirstGenbkiObjectId;
    case T_ArrayCoerceExpr:
      return IsA(castNode(ArrayCoerceExpr, node)->elemexpr, RelabelType);
    case T_SubscriptingRef:
      return castNode(SubscriptingRef, node)->refassgnexpr == nullptr;
    case T_Aggref:
      return castNode(Aggref, node)->agglevelsup == 0 &&
             CanCompare(castNode(Aggref, node)->aggorder, castNode(Aggref, node)->args, true);
    case T_FuncExpr:
    case T_BoolExpr:
    case T_RelabelType:
    case T_CaseExpr:
    case T_CaseTestExpr:
    case T_CoalesceExpr:
    case T_MinMaxExpr:
    case T_NullTest:
    case T_BooleanTest:
    case T_ArrayExpr:
    case T_WindowFunc:
    case T_SubLink:
    case T_RowCompareExpr:
    case T_CollateExpr:
    case T_CoerceViaIO:
      return true;
    default:
      return false;
  }
}

// It is printed by its name, since its OID may differ at a group.
bool IsSharedConfiguration(Node* node) {
  const auto* value = reinterpret_cast<Const*>(node);
  return IsA(node, Const) && value->consttype == REGCONFIGOID && !value->constisnull &&
         GroupsHaveConfiguration(DatumGetObjectId(value->constvalue));
}

bool IsTextSearch(Node* node) {
  return IsA(node, FuncExpr) && list_length(OperandsOf(node)) > 1 &&
         exprType(AsNode(linitial(OperandsOf(node)))) == REGCONFIGOID;
}

// Whatever the type of its result.
bool CallShips(Node* call) {
  bool ships = OperandsOf(call) != NIL &&
               ((IsKnownExpression(call) && !CallsForeignFunction(call)) || IsExtensionCall(call));
  for (Node* operand : Each(OperandsOf(call))) {
    if (!HasExtensionType(operand)) {
      ships = ships && ((IsTextSearch(call) && IsSharedConfiguration(operand)) || Ships(operand));
    } else if (IsA(operand, Param)) {
      // The printer leaves out the parameter that stands for a subquery's column.
      ships = ships && castNode(Param, operand)->paramkind == PARAM_EXTERN;
    } else {
      ships = ships && (IsStoredLeaf(operand) || CallShips(operand));
    }
  }
  return ships;
}

// Of a parameterized tree.
bool Ships(Node* node) {
  if (IsA(node, Query)) {
    return QueryShips(castNode(Query, node));
  }
  if (IsA(node, NullTest) && !castNode(NullTest, node)->argisrow &&
      IsStoredLeaf(AsNode(castNode(NullTest, node)->arg))) {
    return true;
  }
  if (const auto* call = reinterpret_cast<OpExpr*>(node);
      IsA(node, OpExpr) && (call->opfuncid == F_ENUM_EQ || call->opfuncid == F_ENUM_NE)) {
    return IsEnumLeaf(linitial(call->args)) && IsEnumLeaf(lsecond(call->args));
  }
  if (OperandsOf(node) != NIL) {
    return IsPlain(node) && CallShips(node);
  }
  const bool structure = IsA(node, List) || IsA(node, TargetEntry) || IsA(node, FromExpr) ||
                         IsA(node, JoinExpr) || IsA(node, RangeTblRef) ||
                         IsA(node, SortGroupClause);
  return (structure || (IsKnownExpression(node) && IsPlain(node) && !CallsForeignFunction(node))) &&
         !AnyChild(node, 0, [](Node* child, int) { return !Ships(child); });
}

// Of a parameterized output: whether it could fail for an outer row that has no inner one.
bool MayRaiseEarly(Node* output, const Shipment& shipment) {
  return AnyInTree(output, 0, [&](Node* node, int) {
    if (!IsParameter(node, PARAM_EXTERN)) {
      return false;
    }
    const int number = castNode(Param, node)->paramid;
    Node* value = AsNode(list_nth(shipment.parameters, number - 1));
    return MayRejectRow(bms_is_member(number, shipment.guarded) ? WithoutGuards(value) : value);
  });
}

// The output function of a type can obey a setting although it is immutable, as that of float8
// does. These are known not to.
bool HasFixedText(Oid type) {
  constexpr std::array<Oid, 9> kFixed = {INT2OID, INT4OID, INT8OID,  NUMERICOID, OIDOID,
                                         UUIDOID, JSONOID, JSONBOID, CHAROID};
  const TYPCATEGORY category = TypeCategory(type);
  return category == TYPCATEGORY_STRING || category == TYPCATEGORY_BOOLEAN ||
         category == TYPCATEGORY_NETWORK || std::ranges::find(kFixed, type) != kFixed.end();
}

bool MayReadSettings(Node* node) {
  return IsA(node, CoerceViaIO)
             ? !HasFixedText(getBaseType(exprType(AsNode(castNode(CoerceViaIO, node)->arg))))
             : IsA(node, FuncExpr) && castNode(FuncExpr, node)->funcid == F_QUOTE_IDENT;
}

// Of a tree that was parameterized into `shipment`.
bool RunsAtServer(Node* tree, const Shipment& shipment) {
  return Ships(tree) && !HidesCollation(tree) && !AnyInTree(tree, 0, [&](Node* part, int depth) {
           return NeedsUserCast(part) || IsParameter(part, PARAM_EXEC) ||
                  (shipment.has_settings ? UsesExtension(part, depth) : MayReadSettings(part)) ||
                  (IsA(part, TargetEntry) && MayRaiseEarly(part, shipment));
         });
}

// The commonest condition, which needs no parameterized copy to be judged.
bool IsSimpleComparison(Node* node) {
  if (!IsA(node, OpExpr) || castNode(OpExpr, node)->opresulttype != BOOLOID) {
    return false;
  }
  for (Node* operand : Each(castNode(OpExpr, node)->args)) {
    if (!(IsA(operand, Const) || IsStoredLeaf(operand)) || OidIsValid(exprCollation(operand)) ||
        StorageType(exprType(operand)) != exprType(operand)) {
      return false;
    }
  }
  return IsKnownExpression(node) && !CallsForeignFunction(node);
}

// A group's planner would take the stable part for a constant, and compute the call at once.
bool IsCallOnStableValue(Node* node) {
  return (IsA(node, FuncExpr) || IsA(node, OpExpr) || IsA(node, CoerceViaIO)) &&
         !DependsOnRow(node) && contain_mutable_functions(node) && HasCollationOfType(node);
}

}  // namespace

// A branch that is not taken must not raise, so there a call stays where it is.
bool IsWorthHoisting(Node* node, bool conditional) {
  if (IsLeaf(node)) {
    return !IsSharedConfiguration(node);
  }
  return !conditional &&
         (IsA(node, CoerceToDomain) || IsA(node, ArrayExpr) || IsCallOnStableValue(node) ||
          (IsTextSearch(node) && !IsSharedConfiguration(AsNode(linitial(OperandsOf(node))))) ||
          (IsKnownExpression(node) && CallsForeignFunction(node)));
}

bool Shipment::IsValue(void* expression, int depth) const {
  return !AnyInTree(expression, depth,
                    [this](Node* node, int level) {
                      if (const auto* column = reinterpret_cast<Var*>(node); IsA(node, Var)) {
                        return relation != 0 ? static_cast<Index>(column->varno) == relation
                                             : static_cast<int>(column->varlevelsup) <= level;
                      }
                      return (IsA(node, Param) && castNode(Param, node)->paramkind > PARAM_EXEC) ||
                             IsA(node, SubLink) || IsA(node, SubPlan) || IsA(node, Aggref) ||
                             IsA(node, GroupingFunc) || IsA(node, WindowFunc) ||
                             IsA(node, PlaceHolderVar) || IsA(node, CaseTestExpr);
                    }) &&
         !contain_volatile_functions(AsNode(expression)) &&
         !expression_returns_set(AsNode(expression));
}

bool Shipment::Accepts(void* node) const {
  Shipment trial = {relation, NIL, has_settings, initplan_results, key_uses};
  return IsSimpleComparison(AsNode(node)) || RunsAtServer(Parameterize(node, trial), trial);
}

bool Shipment::AcceptsOutput(void* expression, bool sorted) const {
  Shipment trial = {relation, NIL, has_settings, initplan_results};
  Node* copy = Parameterize(expression, trial);
  return ((!sorted && IsStoredLeaf(copy)) || RunsAtServer(copy, trial)) &&
         !MayRaiseEarly(copy, trial) && !(sorted && MayLoseCollation(copy));
}

}  // namespace pgquorum::sharding
