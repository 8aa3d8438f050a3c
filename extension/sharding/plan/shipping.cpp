#include "extension/sharding/plan/shipping.h"

#include "extension/sharding/catalog.h"
#include "extension/sharding/codec.h"
#include "extension/sharding/plan/extension_calls.h"
#include "extension/sharding/plan/surplus_rows.h"
#include "extension/sharding/plan/text_search.h"
#include "extension/sharding/plan/locus.h"
#include "extension/sharding/plan/using_joins.h"

extern "C" {
#include "catalog/pg_proc.h"
#include "optimizer/optimizer.h"
#include "parser/parse_coerce.h"
#include "rewrite/rewriteManip.h"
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

bool Ships(Node* node);

bool QueryShips(Query* query) {
  List* targets = query->targetList;
  bool ships = JoinsArePrintable(query) && CanCompare(query->sortClause, targets, true) &&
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

bool IsLeaf(Node* node) {
  return IsA(node, Const) || IsA(node, Param) || IsA(node, Var) || IsA(node, SQLValueFunction);
}

// A branch that is not taken must not raise, so there a call stays where it is. Built-in ones
// without arguments, such as now(), are harmless.
bool IsWorthHoisting(Node* node, bool conditional) {
  if (IsLeaf(node) || (IsA(node, FuncExpr) && castNode(FuncExpr, node)->args == NIL &&
                       castNode(FuncExpr, node)->funcid < FirstGenbkiObjectId)) {
    return !IsSharedConfiguration(node);
  }
  return !conditional &&
         (IsA(node, CoerceToDomain) || IsA(node, ArrayExpr) ||
          (IsTextSearch(node) && !IsSharedConfiguration(AsNode(linitial(OperandsOf(node))))) ||
          (IsKnownExpression(node) && CallsForeignFunction(node)));
}

// A printed query leaves implicit casts out, and special syntax needs constants.
bool SpellOut(Node* node, int /*depth*/) {
  if (IsA(strip_implicit_coercions(node), CaseTestExpr)) {
    return false;
  }
  if (IsA(node, FuncExpr)) {
    castNode(FuncExpr, node)->funcformat = COERCE_EXPLICIT_CALL;
  } else if (IsA(node, CoerceViaIO)) {
    castNode(CoerceViaIO, node)->coerceformat = COERCE_EXPLICIT_CAST;
  } else if (IsA(node, RelabelType)) {
    castNode(RelabelType, node)->relabelformat = COERCE_EXPLICIT_CAST;
  }
  return false;
}

Node* ParameterFor(Shipment& shipment, Node* value, int depth) {
  value = Copy(value);
  IncrementVarSublevelsUp(value, -depth, 1);
  int index = 0;
  while (index < list_length(shipment.parameters) &&
         !equal(list_nth(shipment.parameters, index), value)) {
    ++index;
  }
  shipment.parameters = index < list_length(shipment.parameters)
                            ? shipment.parameters
                            : lappend(shipment.parameters, value);
  Param* parameter = makeNode(Param);
  parameter->paramkind = PARAM_EXTERN;
  parameter->paramid = index + 1;
  parameter->paramtype = exprType(value);
  parameter->paramtypmod = -1;
  parameter->paramcollid = exprCollation(value);
  if (parameter->paramcollid == get_typcollation(getBaseType(parameter->paramtype))) {
    return AsNode(parameter);
  }
  // Nothing can give a parameter an implicit collation, and Ships() refuses a constant.
  return AsNode(makeNullConst(parameter->paramtype, -1, parameter->paramcollid));
}

// Those that the coordinator can evaluate in any order.
List* SafeValues(const Shipment& shipment, const List* operands, int depth) {
  List* values = NIL;
  for (Node* operand : Each(operands)) {
    if (shipment.IsValue(operand, depth) && !MayRaise(operand)) {
      values = lappend(values, operand);
    }
  }
  return values;
}

// Each is true unless its operand decides the AND or OR.
List* GuardsFor(const List* operands, BoolExprType kind) {
  List* guards = NIL;
  for (Expr* operand : Each<Expr>(operands)) {
    BooleanTest* guard = makeNode(BooleanTest);
    guard->arg = operand;
    guard->booltesttype = kind == AND_EXPR ? IS_NOT_FALSE : IS_NOT_TRUE;
    guards = lappend(guards, guard);
  }
  return guards;
}

// Any other node could turn the null of a guarded value into something that fails.
bool PassesNullOn(Node* node) {
  if (IsA(node, OpExpr) || IsA(node, FuncExpr) || IsA(node, ScalarArrayOpExpr)) {
    return !check_functions_in_node(
        node, [](Oid function, void*) { return !func_strict(function); }, nullptr);
  }
  return IsA(node, Query) || IsA(node, List) || IsA(node, TargetEntry) || IsA(node, BoolExpr) ||
         IsA(node, RelabelType) || IsA(node, CoerceViaIO);
}

struct HoistContext {
  bool conditional = false;  // in a branch of CASE or COALESCE
  bool filters = false;      // elsewhere, a guard would make an expression differ from its GROUP BY
  List* guards = NIL;
};

Node* Hoist(Shipment& shipment, Node* tree, int top_depth, const HoistContext& context);

// The guards come first, so that the group does not compute with the nulls behind them.
Node* HoistOperands(Shipment& shipment, const BoolExpr* junction, int depth, HoistContext context) {
  const List* values = SafeValues(shipment, junction->args, depth);
  context.guards = list_concat_copy(context.guards, GuardsFor(values, junction->boolop));
  List* ordered = list_concat_copy(values, list_difference_ptr(junction->args, values));
  Node* operands = Hoist(shipment, AsNode(ordered), depth, context);
  return AsNode(makeBoolExpr(junction->boolop, castNode(List, operands), -1));
}

Node* Hoist(Shipment& shipment, Node* tree, int top_depth, const HoistContext& context) {
  return Substitute(tree, top_depth, [&](Node* node, int depth) -> Node* {
    if (node != tree && (IsA(node, Query) || IsA(node, FromExpr))) {
      return Hoist(shipment, node, depth, {context.conditional, IsA(node, FromExpr)});
    }
    if (context.filters && (is_andclause(node) || is_orclause(node))) {
      return HoistOperands(shipment, castNode(BoolExpr, node), depth, context);
    }
    const bool branches = !context.conditional && (IsA(node, CaseExpr) || IsA(node, CoalesceExpr));
    if ((branches || IsWorthHoisting(node, context.conditional)) && shipment.IsValue(node, depth)) {
      return ParameterFor(shipment, Guarded(node, context.guards), depth);
    }
    if (context.guards != NIL && !PassesNullOn(node)) {
      return Hoist(shipment, node, depth, {context.conditional, context.filters});
    }
    if (!branches) {
      return nullptr;
    }
    // Every row meets the first condition.
    const void* first = IsA(node, CaseExpr)
                            ? linitial_node(CaseWhen, castNode(CaseExpr, node)->args)->expr
                            : nullptr;
    return Substitute(node, depth, [&](Node* part, int) {
      const bool frame = part == node || IsA(part, List) || IsA(part, CaseWhen);
      return frame ? nullptr : Hoist(shipment, part, depth, {part != first, context.filters});
    });
  });
}

// Of a parameterized output: whether it could fail for an outer row that has no inner one.
bool MayRaiseEarly(Node* output, const List* parameters) {
  return AnyInTree(output, 0, [parameters](Node* node, int) {
    if (!IsA(node, Param) || castNode(Param, node)->paramkind != PARAM_EXTERN) {
      return false;
    }
    void* value = list_nth(parameters, castNode(Param, node)->paramid - 1);
    return DependsOnRow(value) && MayRejectInput(value);
  });
}

// The planner turns COLLATE into a relabeling, which prints as a mere cast.
bool HidesCollation(Node* node) {
  if (!IsA(node, RelabelType)) {
    return false;
  }
  const RelabelType* cast = castNode(RelabelType, node);
  const Oid before = exprCollation(AsNode(cast->arg));
  return cast->resultcollid != (OidIsValid(before) ? before : get_typcollation(cast->resulttype));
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

}  // namespace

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

Node* Shipment::Parameterize(void* node) {
  HoistContext context = {.filters = !IsA(node, Query)};
  if (const auto* query = static_cast<Query*>(node);
      IsA(node, Query) && query->commandType == CMD_UPDATE) {
    context.guards = GuardsOf(Conjuncts(query->jointree->quals));
  }
  Node* copy = Hoist(*this, AsNode(node), IsA(node, Query) ? -1 : 0, context);
  AnyInTree(copy, 0, SpellOut);
  return copy;
}

bool Shipment::Accepts(void* node) const {
  if (IsSimpleComparison(AsNode(node))) {
    return true;
  }
  Shipment trial = {relation};
  Node* copy = trial.Parameterize(node);
  return Ships(copy) && !AnyInTree(copy, 0, [&](Node* part, int depth) {
           return HidesCollation(part) ||
                  (has_settings ? UsesExtension(part, depth) : MayReadSettings(part)) ||
                  (IsA(part, TargetEntry) && MayRaiseEarly(part, trial.parameters));
         });
}

bool Shipment::AcceptsOutput(void* expression) const {
  Shipment trial = {relation};
  Node* copy = trial.Parameterize(expression);
  return (IsStoredLeaf(copy) || Accepts(expression)) && !MayRaiseEarly(copy, trial.parameters);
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

List* GuardsOf(const List* conditions) {
  return GuardsFor(SafeValues({}, conditions, 0), AND_EXPR);
}

Node* Guarded(Node* value, List* guards) {
  return guards == NIL || !MayRaise(value)
             ? value
             : AsNode(NullUnless(make_ands_explicit(guards), AsExpr(value)));
}

}  // namespace pgquorum::sharding
