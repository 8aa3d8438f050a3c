#include "extension/sharding/plan/parameters.h"

#include "extension/sharding/plan/casts.h"
#include "extension/sharding/plan/collations.h"
#include "extension/sharding/plan/guards.h"
#include "extension/sharding/plan/merge.h"
#include "extension/sharding/plan/surplus_rows.h"

extern "C" {
#include "optimizer/optimizer.h"
#include "rewrite/rewriteManip.h"
#include "utils/catcache.h"
#include "utils/syscache.h"
}

namespace pgquorum::sharding {
namespace {

Node* AtTopLevel(Node* value, int depth) {
  value = Copy(value);
  IncrementVarSublevelsUp(value, -depth, 1);
  return value;
}

bool ReadsInitplan(const Shipment& shipment, Node* value) {
  return AnyInTree(value, 0, [&](Node* node, int) {
    return IsParameter(node, PARAM_EXEC) &&
           list_member_int(shipment.initplan_results, castNode(Param, node)->paramid);
  });
}

Node* ParameterFor(Shipment& shipment, Node* bare, const List* guards) {
  Node* value = guards != NIL && (CanFail(bare) || ReadsInitplan(shipment, bare))
                    ? Guarded(bare, guards)
                    : bare;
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
  shipment.guarded = value == bare ? shipment.guarded : bms_add_member(shipment.guarded, index + 1);
  parameter->paramtype = exprType(value);
  parameter->paramtypmod = -1;
  parameter->paramcollid = exprCollation(value);
  if (HasCollationOfType(value)) {
    return AsNode(parameter);
  }
  // Nothing can give a parameter an implicit collation, and Ships() refuses a constant.
  return AsNode(makeNullConst(parameter->paramtype, -1, parameter->paramcollid));
}

bool IsIndexable(Oid operation) {
  CatCList* families = SearchSysCacheList1(AMOPOPID, ObjectIdGetDatum(operation));
  const bool any = families->n_members > 0;
  ReleaseSysCacheList(families);
  return any;
}

// Of a hoisted comparison, an OpExpr or a ScalarArrayOpExpr.
template <typename Call>
void NoteScanKey(Shipment& shipment, const Call* call) {
  for (Node* operand : Each(call->args)) {
    Node* value = strip_implicit_coercions(operand);
    if (!IsParameter(value, PARAM_EXTERN)) {
      continue;
    }
    const int number = castNode(Param, value)->paramid;
    if (!IsLeaf(AsNode(list_nth(shipment.parameters, number - 1))) && IsIndexable(call->opno)) {
      shipment.scan_keys = lappend_int(shipment.scan_keys, number);
    }
  }
}

// The operands without columns, in the order of evaluation: those that cannot fail come first.
List* TestsAmong(const Shipment& shipment, const List* operands, int depth) {
  List* safe = NIL;
  List* fallible = NIL;
  for (Node* operand : Each(operands)) {
    if (shipment.IsValue(operand, depth)) {
      List*& kind = MayRaise(operand) ? fallible : safe;
      kind = lappend(kind, operand);
    }
  }
  return list_concat(safe, fallible);
}

// An AND or OR.
struct Junction {
  List* operands;
  BoolTestType undecided;   // holds for an operand after which the others still matter
  bool is_certain = false;  // PostgreSQL too evaluates its tests before it reads a row
};

struct HoistContext {
  bool conditional = false;  // in a branch of CASE or COALESCE
  bool untested = false;     // behind a test of an outer row that only the group may evaluate
  List* guards = NIL;
  const HoistContext* of_rows = nullptr;  // for aggregates and `groups`
  const List* groups = NIL;
  const HoistContext* of_outputs = nullptr;  // for window functions

  HoistContext WithRows(const HoistContext* rows, const List* grouped_by) const {
    return {conditional, untested, guards, rows, grouped_by};
  }

  // A test of a subquery's result counts even if it can fail: nothing else skips the next one.
  void AddGuard(const Shipment& shipment, Node* test, const Junction& junction, int depth) {
    if (conditional ||
        (!junction.is_certain && MayRejectRow(test) && !ReadsInitplan(shipment, test))) {
      untested = true;
      return;
    }
    BooleanTest* guard = makeNode(BooleanTest);
    guard->arg = AsExpr(AtTopLevel(test, depth));
    guard->booltesttype = junction.undecided;
    guards = lappend(list_copy(guards), guard);
  }
};

Node* Hoist(Shipment& shipment, Node* tree, int top_depth, const HoistContext& context);

// The tests come first, so that the group does not compute with the nulls behind them. They are
// added to `context`.
List* HoistOperands(Shipment& shipment, const Junction& junction, int depth,
                    HoistContext& context) {
  const List* tests = TestsAmong(shipment, junction.operands, depth);
  List* hoisted = NIL;
  for (Node* test : Each(tests)) {
    hoisted = lappend(hoisted, Hoist(shipment, test, depth, context));
    context.AddGuard(shipment, test, junction, depth);
  }
  for (Node* operand : Each(list_difference_ptr(junction.operands, tests))) {
    hoisted = lappend(hoisted, Hoist(shipment, operand, depth, context));
    if (junction.is_certain && IsA(llast(hoisted), OpExpr)) {
      NoteScanKey(shipment, llast_node(OpExpr, hoisted));
    } else if (junction.is_certain && IsA(llast(hoisted), ScalarArrayOpExpr)) {
      NoteScanKey(shipment, llast_node(ScalarArrayOpExpr, hoisted));
    }
  }
  return hoisted;
}

List* FlatOperands(const BoolExpr* junction, const List* groups) {
  List* flat = NIL;
  for (BoolExpr* operand : Each<BoolExpr>(junction->args)) {
    if (!IsA(operand, BoolExpr) || operand->boolop != junction->boolop) {
      flat = lappend(flat, operand);
    } else if (list_member(groups, operand)) {
      // It must stay whole, and the group's parser would flatten a first operand.
      flat = lcons(makeBoolConst(junction->boolop == AND_EXPR, false), lappend(flat, operand));
    } else {
      flat = list_concat(flat, FlatOperands(operand, groups));
    }
  }
  return flat;
}

Node* HoistJunction(Shipment& shipment, const BoolExpr* node, int depth, HoistContext context) {
  const Junction junction = {FlatOperands(node, context.groups),
                             node->boolop == AND_EXPR ? IS_NOT_FALSE : IS_NOT_TRUE};
  return AsNode(makeBoolExpr(node->boolop, HoistOperands(shipment, junction, depth, context), -1));
}

// The tests of WHERE guard all that is computed for the query's rows.
Node* HoistQuery(Shipment& shipment, Query* query, int depth, const HoistContext& outer) {
  HoistContext rows = outer.WithRows(nullptr, NIL);
  List* where = HoistOperands(shipment, {Conjuncts(query->jointree->quals), IS_TRUE, depth < 0},
                              depth + 1, rows);
  Node* from = Hoist(shipment, AsNode(query->jointree->fromlist), depth + 1, rows);
  const HoistContext outputs =
      rows.WithRows(&rows, get_sortgrouplist_exprs(query->groupClause, query->targetList));
  const HoistContext always = outer.WithRows(&rows, NIL);
  const bool has_total =
      query->groupingSets != NIL ||
      (query->groupClause == NIL && (query->hasAggs || query->havingQual != nullptr));
  return Substitute(query, depth, [&](Node* part, int below) -> Node* {
    if (part == AsNode(query)) {
      return nullptr;
    }
    if (IsA(part, FromExpr)) {
      return AsNode(makeFromExpr(castNode(List, from), AllOf(where)));
    }
    const bool is_output = part == AsNode(query->targetList) || part == query->havingQual ||
                           part == AsNode(query->returningList);
    const HoistContext& level = IsA(part, Query) || (is_output && !has_total) ? outputs : always;
    HoistContext context = level;
    context.of_outputs = &level;
    return Hoist(shipment, part, below, context);
  });
}

// Whether every row meets this part of a CASE or COALESCE.
bool IsEvaluatedFirst(const void* part, Node* branches) {
  if (IsA(branches, CoalesceExpr)) {
    return part == linitial(castNode(CoalesceExpr, branches)->args);
  }
  const CaseExpr* choice = castNode(CaseExpr, branches);
  return part == choice->arg || part == linitial_node(CaseWhen, choice->args)->expr;
}

bool IsKey(const KeyUses* uses, Node* node, int depth) {
  const Node* key = uses == nullptr ? nullptr : uses->key();
  return key != nullptr && nodeTag(node) == nodeTag(key) && equal(AtTopLevel(node, depth), key);
}

Node* Hoist(Shipment& shipment, Node* tree, int top_depth, const HoistContext& context) {
  return Substitute(tree, top_depth, [&](Node* node, int depth) -> Node* {
    // These are computed whatever branch uses them, and must print alike in all places.
    if (context.of_rows != nullptr && (IsA(node, Aggref) || list_member(context.groups, node))) {
      return Hoist(shipment, node, depth, *context.of_rows);
    }
    if (context.of_outputs != nullptr && IsA(node, WindowFunc)) {
      return Hoist(shipment, node, depth, *context.of_outputs);
    }
    const bool stays =
        context.conditional || (context.untested && DependsOnRow(node) && MayRaise(node));
    if (IsKey(shipment.key_uses, node, depth)) {
      shipment.key_uses->Add(context.guards, stays);
    }
    if (IsA(node, Query)) {
      return HoistQuery(shipment, castNode(Query, node), depth, context);
    }
    if (is_andclause(node) || is_orclause(node)) {
      return HoistJunction(shipment, castNode(BoolExpr, node), depth, context);
    }
    const bool branches = !context.conditional && (IsA(node, CaseExpr) || IsA(node, CoalesceExpr));
    if (((branches && !stays) || IsWorthHoisting(node, stays)) && shipment.IsValue(node, depth) &&
        !(context.conditional && ReadsInitplan(shipment, node))) {
      return ParameterFor(shipment, AtTopLevel(node, depth), context.guards);
    }
    if (!branches) {
      return nullptr;
    }
    return Substitute(node, depth, [&](Node* part, int) {
      const bool frame = part == node || IsA(part, List) || IsA(part, CaseWhen);
      HoistContext branch = context;
      branch.conditional = !IsEvaluatedFirst(part, node);
      return frame ? nullptr : Hoist(shipment, part, depth, branch);
    });
  });
}

}  // namespace

Node* Parameterize(void* node, Shipment& shipment) {
  HoistContext context;
  Node* copy =
      IsA(node, List)
          ? AllOf(HoistOperands(shipment, {castNode(List, node), IS_TRUE, true}, 0, context))
          : Hoist(shipment, AsNode(node), IsA(node, Query) ? -1 : 0, context);
  SpellOutCasts(copy);
  return copy;
}

}  // namespace pgquorum::sharding
