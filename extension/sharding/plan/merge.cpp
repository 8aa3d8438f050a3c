#include "extension/sharding/plan/merge.h"

extern "C" {
#include "optimizer/optimizer.h"
#include "parser/parse_coerce.h"
#include "parser/parse_collate.h"
#include "parser/parse_func.h"
#include "parser/parse_oper.h"
#include "rewrite/rewriteManip.h"
#include "utils/fmgroids.h"
}

#include <algorithm>
#include <array>
#include <string_view>

namespace pgquorum::sharding {
namespace {

// Outputs are read by position.
constexpr char kOutputName[] = "?column?";

Query* ShallowCopy(const Query* query) {
  return &(*makeNode(Query) = *query);
}

FromExpr* FromFragment(Node* condition) {
  RangeTblRef* fragment = makeNode(RangeTblRef);
  fragment->rtindex = 1;
  return makeFromExpr(list_make1(fragment), condition);
}

Node* BigInteger(int64 value) {
  return AsNode(
      makeConst(INT8OID, -1, InvalidOid, sizeof value, Int64GetDatum(value), false, true));
}

Node* OrZero(Node* count) {
  CoalesceExpr* either = makeNode(CoalesceExpr);
  either->coalescetype = INT8OID;
  either->args = list_make2(count, BigInteger(0));
  return AsNode(either);
}

Node* CastTo(Oid type, Node* value) {
  return coerce_to_target_type(nullptr, value, exprType(value), type, -1, COERCION_EXPLICIT,
                               COERCE_EXPLICIT_CAST, -1);
}

List* BuiltIn(const char* name) {
  return list_make2(makeString(pstrdup("pg_catalog")), makeString(pstrdup(name)));
}

Node* CallBuiltIn(const char* name, List* arguments) {
  ParseState* state = make_parsestate(nullptr);
  state->p_expr_kind = EXPR_KIND_SELECT_TARGET;
  Node* call =
      ParseFuncOrColumn(state, BuiltIn(name), arguments, nullptr,
                        makeFuncCall(BuiltIn(name), NIL, COERCE_EXPLICIT_CALL, -1), false, -1);
  assign_expr_collations(state, call);
  return call;
}

// Like `model`, but of another function and argument.
Aggref* Sibling(const Aggref* model, const char* name, Node* argument) {
  // The parser would look for the query level of the argument's columns.
  auto* call = castNode(
      Aggref, CallBuiltIn(name, list_make1(makeNullConst(exprType(argument), -1, InvalidOid))));
  linitial_node(TargetEntry, call->args)->expr = AsExpr(argument);
  call->aggfilter = model->aggfilter;
  return call;
}

// Moves columns, and with `aggregates` also groups and partial aggregates, into the fragment.
class Lifter {
 public:
  Lifter(Query* query, const Query* from, const Locus& locus, bool aggregates)
      : query_(query), fragment_(ShallowCopy(from)), locus_(locus), aggregates_(aggregates) {}

  Split Run(List* local) {
    fragment_->groupClause = aggregates_ ? query_->groupClause : NIL;
    for (SortGroupClause* clause : Each<SortGroupClause>(fragment_->groupClause)) {
      groups_ = lappend(groups_, get_sortgroupclause_expr(clause, query_->targetList));
      Append(llast(groups_))->ressortgroupref = clause->tleSortGroupRef;
    }
    Query* merge = ShallowCopy(query_);
    merge->targetList = reinterpret_cast<List*>(Lift(query_->targetList));
    merge->havingQual = Lift(query_->havingQual);
    merge->jointree = FromFragment(Lift(AllOf(local)));
    return {failed_ ? nullptr : fragment_, merge};
  }

 private:
  TargetEntry* Append(void* expression) {
    const auto number = static_cast<AttrNumber>(list_length(fragment_->targetList) + 1);
    fragment_->targetList =
        lappend(fragment_->targetList,
                makeTargetEntry(AsExpr(expression), number, pstrdup(kOutputName), false));
    return llast_node(TargetEntry, fragment_->targetList);
  }

  Var* Output(void* expression) {
    for (TargetEntry* output : Each<TargetEntry>(fragment_->targetList)) {
      if (equal(output->expr, expression)) {
        return makeVarFromTargetEntry(1, output);
      }
    }
    return makeVarFromTargetEntry(1, Append(expression));
  }

  Node* Combine(const char* name, Aggref* partial) {
    fragment_->hasAggs = true;
    return CastTo(partial->aggtype, CallBuiltIn(name, list_make1(Output(partial))));
  }

  Node* SplitAggregate(Aggref* call) {
    static constexpr auto kOwnCombiner = std::to_array<std::string_view>(
        {"sum", "min", "max", "bool_and", "bool_or", "every", "bit_and", "bit_or", "bit_xor"});
    const bool divisible =
        call->aggfnoid < FirstGenbkiObjectId && call->aggorder == NIL &&
        (call->aggdistinct == NIL || locus_.Confines(call->aggdistinct, call->args));
    const std::string_view name = divisible ? get_func_name(call->aggfnoid) : "";
    if (name == "count") {
      return OrZero(Combine("sum", call));
    }
    if (std::ranges::find(kOwnCombiner, name) != kOwnCombiner.end()) {
      return Combine(name.data(), call);
    }
    if (name != "avg" || call->aggdistinct != NIL) {
      failed_ = true;
      return AsNode(call);
    }
    Node* argument = AsNode(linitial_node(TargetEntry, call->args)->expr);
    argument = call->aggtype == FLOAT8OID ? CastTo(FLOAT8OID, argument) : argument;
    Node* sum = CastTo(call->aggtype, Combine("sum", Sibling(call, "sum", argument)));
    return AsNode(make_op(make_parsestate(nullptr), BuiltIn("/"), sum,
                          Combine("sum", Sibling(call, "count", argument)), nullptr, -1));
  }

  Node* Lift(void* expression) {
    return Substitute(expression, 0, [this](Node* node, int depth) -> Node* {
      if (IsA(node, Var) && static_cast<int>(castNode(Var, node)->varlevelsup) == depth) {
        Var* column = Copy(castNode(Var, node));
        const Index levels = std::exchange(column->varlevelsup, 0);
        column = Output(column);
        column->varlevelsup = levels;
        return AsNode(column);
      }
      if (!aggregates_ || depth > 0) {
        return nullptr;
      }
      return list_member(groups_, node) ? AsNode(Output(node))
             : IsA(node, Aggref)        ? SplitAggregate(castNode(Aggref, node))
                                        : nullptr;
    });
  }

  Query* query_;
  Query* fragment_;
  const Locus& locus_;
  bool aggregates_;
  List* groups_ = NIL;
  bool failed_ = false;
};

// Whether the coordinator is to compute this output, from parts that the fragment returns.
bool IsComputedLast(const Query* query, const TargetEntry* target, const Shipment& shipment) {
  Node* expression = AsNode(target->expr);
  // As a parameter, a user's function would be called also if there is no row.
  const auto calls_user = [](Node* node, int) {
    return IsA(node, FuncExpr) && castNode(FuncExpr, node)->funcid >= FirstNormalObjectId;
  };
  return query->commandType == CMD_SELECT && target->ressortgroupref == 0 &&
         !IsA(expression, Var) && !expression_returns_set(expression) &&
         !contain_volatile_functions(expression) && !checkExprHasSubLink(expression) &&
         (AnyInTree(expression, 0, calls_user) || !shipment.AcceptsOutput(expression));
}

// The chunks compute the final rows. With `limits`, they also drop those that cannot be among them.
Split FinalRows(Query* query, const Query* from, bool limits, const Shipment& shipment) {
  const Split split = WholeQuery(query, shipment);
  Query& fragment = *split.fragment;
  Query& merge = *split.merge;
  fragment.rtable = from->rtable;
  fragment.cteList = NIL;
  fragment.limitOffset = nullptr;
  fragment.limitCount =
      limits && query->limitOption == LIMIT_OPTION_COUNT ? LimitOfChunk(query) : nullptr;
  fragment.distinctClause = limits ? query->distinctClause : NIL;
  fragment.hasDistinctOn = limits && query->hasDistinctOn;
  fragment.sortClause =
      fragment.limitCount != nullptr || fragment.hasDistinctOn ? query->sortClause : NIL;
  merge.sortClause = query->sortClause;
  merge.distinctClause = query->distinctClause;
  merge.hasDistinctOn = query->hasDistinctOn;
  merge.limitCount = query->limitCount;
  merge.limitOffset = query->limitOffset;
  return split;
}

}  // namespace

Node* LimitOfChunk(const Query* query) {
  if (query->limitCount == nullptr || query->limitOffset == nullptr) {
    return query->limitCount;
  }
  const auto call = [](Oid function, Node* a, Node* b) {
    return AsNode(makeFuncExpr(function, INT8OID, list_make2(a, b), InvalidOid, InvalidOid,
                               COERCE_EXPLICIT_CALL));
  };
  Node* half = BigInteger(PG_INT64_MAX / 2);
  // The coordinator refuses a negative one, but may read ahead before it does.
  const auto clamped = [&](Node* count) {
    return call(F_INT8LARGER, call(F_INT8SMALLER, count, half), BigInteger(0));
  };
  return call(F_INT8PL, clamped(query->limitCount), clamped(OrZero(query->limitOffset)));
}

Node* AllOf(List* conditions) {
  return conditions == NIL ? nullptr : AsNode(make_ands_explicit(conditions));
}

Query* FromClauseOf(const Query* query) {
  Query* from = ShallowCopy(query);
  from->commandType = CMD_SELECT;
  from->resultRelation = 0;
  from->hasAggs = from->hasWindowFuncs = from->hasTargetSRFs = from->hasDistinctOn = false;
  from->cteList = from->targetList = from->returningList = from->groupClause = from->groupingSets =
      from->windowClause = from->distinctClause = from->sortClause = NIL;
  from->havingQual = from->limitCount = from->limitOffset = nullptr;
  from->jointree = makeFromExpr(query->jointree->fromlist, nullptr);
  return from;
}

Split WholeQuery(Query* query, const Shipment& shipment) {
  const Split split = {ShallowCopy(query), FromClauseOf(query)};
  split.merge->cteList = query->cteList;
  split.merge->jointree = FromFragment(nullptr);
  List*& outputs =
      query->commandType == CMD_SELECT ? split.fragment->targetList : split.fragment->returningList;
  const auto output = [&](void* expression, Index reference) {
    TargetEntry* entry =
        makeTargetEntry(AsExpr(expression), static_cast<AttrNumber>(list_length(outputs) + 1),
                        pstrdup(kOutputName), false);
    entry->ressortgroupref = reference;
    outputs = lappend(outputs, entry);
    return AsNode(makeVarFromTargetEntry(1, entry));
  };
  const List* groups = get_sortgrouplist_exprs(query->groupClause, query->targetList);
  const auto output_part = [&](Node* node, int) {
    const bool is_part =
        IsA(node, Var) || IsA(node, Aggref) || IsA(node, WindowFunc) || list_member(groups, node);
    return is_part ? output(node, 0) : nullptr;
  };
  for (TargetEntry* target : Each<TargetEntry>(std::exchange(outputs, NIL))) {
    TargetEntry* merged = flatCopyTargetEntry(target);
    merged->expr = AsExpr(IsComputedLast(query, target, shipment)
                              ? Substitute(target->expr, 0, output_part)
                              : output(target->expr, target->ressortgroupref));
    split.merge->targetList = lappend(split.merge->targetList, merged);
  }
  return split;
}

Split SplitQuery(Query* query, const Query* from, List* local, const Colocation& colocation,
                 const Locus& locus) {
  const auto works = [&](const Split& split) {
    Query* part = split.fragment;
    return part != nullptr && colocation.shipment().Accepts(part) &&
           colocation.HasLocalSubqueries(list_make2(part->targetList, part->havingQual),
                                         locus.keys) &&
           colocation.HasLocalSubqueries(list_make2(part->limitCount, part->windowClause), NIL);
  };
  const bool grouped = query->hasAggs || query->groupClause != NIL || query->havingQual != nullptr;
  // An input has no primary key that would allow ungrouped columns.
  const bool filtered = local == NIL && query->groupingSets == NIL &&
                        (query->constraintDeps == NIL || from->rtable == query->rtable);
  bool final = filtered && (!grouped || locus.Confines(query->groupClause, query->targetList));
  for (const WindowClause* window : Each<WindowClause>(query->windowClause)) {
    final = final && locus.Confines(window->partitionClause, query->targetList);
  }
  for (const bool limits : {true, false}) {
    if (const Split split = final ? FinalRows(query, from, limits, colocation.shipment()) : Split();
        works(split)) {
      return split;
    }
  }
  if (const Split split = filtered && grouped ? Lifter(query, from, locus, true).Run(NIL) : Split();
      works(split)) {
    return split;
  }
  const Split split = Lifter(query, from, locus, false).Run(local);
  return works(split) ? split : Split();
}

}  // namespace pgquorum::sharding
