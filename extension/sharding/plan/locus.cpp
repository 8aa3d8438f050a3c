#include "extension/sharding/plan/locus.h"

#include "extension/sharding/catalog.h"
#include "extension/sharding/table/access_method.h"
#include "extension/sharding/table/pruning.h"
#include "pgcommon/compat_planner.h"

extern "C" {
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
#include "rewrite/rewriteManip.h"
}

namespace pgquorum::sharding {
namespace {

bool HasKey(const List* keys, void* column) {
  return list_member(keys, compat::WithoutOuterJoinMarks(AsNode(column)));
}

using LocusKind = Locus::Kind;

struct JoinMember {
  Node* node;
  Locus locus;
  bool placed;
};

Node* WithoutRelabeling(void* expression) {
  Node* node = AsNode(expression);
  while (IsA(node, RelabelType)) {
    node = AsNode(castNode(RelabelType, node)->arg);
  }
  return node;
}

List* OneLevelDown(List* expressions) {
  List* copy = Copy(expressions);
  IncrementVarSublevelsUp(AsNode(copy), 1, 0);
  return copy;
}

// Adds the columns that the conditions equate with a key, and the members that have one as theirs.
void Grow(Locus& locus, List* members, List* conditions) {
  for (int before = -1;
       std::exchange(before, list_length(locus.keys)) != list_length(locus.keys);) {
    for (Node* condition : Each(conditions)) {
      const HashEquality is = HashEquality::Of(condition);
      for (const auto& [key, column] :
           {std::pair(is.left, is.right), std::pair(is.right, is.left)}) {
        if (key != nullptr && !is.any && HasKey(locus.keys, key) && IsA(column, Var) &&
            castNode(Var, column)->varlevelsup == 0) {
          locus.keys = list_union(locus.keys, list_make1(compat::WithoutOuterJoinMarks(column)));
          locus.exact = list_union(locus.exact, list_make1(compat::WithoutOuterJoinMarks(column)));
        }
      }
    }
    for (JoinMember* member : Each<JoinMember>(members)) {
      if (!member->placed && member->locus.partitioned() &&
          list_intersection(member->locus.keys, locus.keys) != NIL) {
        member->placed = true;
        locus.keys = list_union(locus.keys, member->locus.keys);
        locus.exact = list_union(locus.exact, member->locus.exact);
      }
    }
  }
}

// A column by which the conditions join the member to another, other than its keys.
List* OtherJoinColumn(const JoinMember& member, List* conditions) {
  const int index = IsA(member.node, RangeTblRef) ? castNode(RangeTblRef, member.node)->rtindex : 0;
  const auto entry_of = [](Node* node) {
    return node != nullptr && IsA(node, Var) && castNode(Var, node)->varlevelsup == 0
               ? castNode(Var, node)->varno
               : -1;
  };
  for (Node* condition : Each(conditions)) {
    const HashEquality is = HashEquality::Of(condition);
    for (const auto& [own, other] : {std::pair(is.left, is.right), std::pair(is.right, is.left)}) {
      if (!is.any && entry_of(own) == index && entry_of(other) > 0 && entry_of(other) != index &&
          !HasKey(member.locus.keys, own)) {
        return list_make1(own);
      }
    }
  }
  return NIL;
}

bool IsSimpleLevel(const Query* query) {
  return query->cteList == NIL && query->setOperations == nullptr && query->rowMarks == NIL &&
         query->groupingSets == NIL;
}

bool ReadsPartitions(Query* query) {
  bool reads = false;
  ForEachRangeEntry(query, [&](const RangeTblEntry* entry) {
    reads = reads || DistributionOf(entry).value_or(Table()).chunks > 0;
  });
  return reads;
}

}  // namespace

List* Conjuncts(Node* condition) {
  if (!is_andclause(condition)) {
    return condition == nullptr ? NIL : list_make1(condition);
  }
  List* all = NIL;
  for (Node* part : Each(castNode(BoolExpr, condition)->args)) {
    all = list_concat(all, Conjuncts(part));
  }
  return all;
}

void FlattenInnerJoins(Node* tree, List*& members, List*& conditions) {
  if (IsA(tree, FromExpr)) {
    for (Node* member : Each(castNode(FromExpr, tree)->fromlist)) {
      FlattenInnerJoins(member, members, conditions);
    }
    conditions = list_concat(conditions, Conjuncts(castNode(FromExpr, tree)->quals));
  } else if (auto* join = reinterpret_cast<JoinExpr*>(tree);
             IsA(tree, JoinExpr) && join->jointype == JOIN_INNER) {
    FlattenInnerJoins(AsNode(makeFromExpr(list_make2(join->larg, join->rarg), join->quals)),
                      members, conditions);
  } else {
    members = lappend(members, tree);
  }
}

HashEquality HashEquality::Of(Node* condition) {
  const auto read = [](const auto* call, bool any) -> HashEquality {
    if (list_length(call->args) != 2 || call->inputcollid >= FirstNormalObjectId) {
      return {};
    }
    const HashEquality is = {WithoutRelabeling(linitial(call->args)),
                             WithoutRelabeling(lsecond(call->args)), any};
    const Oid family = HashFamily(exprType(is.left));
    const Oid other = any ? get_base_element_type(exprType(is.right)) : exprType(is.right);
    const bool hashes_alike = OidIsValid(family) && op_in_opfamily(call->opno, family) &&
                              (other == exprType(is.left) || family == HashFamily(other));
    return hashes_alike ? is : HashEquality();
  };
  if (IsA(condition, ScalarArrayOpExpr) && castNode(ScalarArrayOpExpr, condition)->useOr) {
    return read(castNode(ScalarArrayOpExpr, condition), true);
  }
  return IsA(condition, OpExpr) ? read(castNode(OpExpr, condition), false) : HashEquality();
}

HashEquality FindRoute(List* conditions, List* keys, const Shipment& shipment) {
  HashEquality best;
  for (Node* condition : Each(conditions)) {
    HashEquality is = HashEquality::Of(condition);
    if (!is.any && HasKey(keys, is.right)) {
      std::swap(is.left, is.right);
    }
    if (HasKey(keys, is.left) && shipment.IsValue(is.right) &&
        (best.right == nullptr || best.any)) {
      best = is;
    }
  }
  return best;
}

Var* KeyColumn(Oid relation, int key, Index entry) {
  Var* column =
      makeVar(static_cast<int>(entry), static_cast<AttrNumber>(key), InvalidOid, -1, InvalidOid, 0);
  get_atttypetypmodcoll(relation, column->varattno, &column->vartype, &column->vartypmod,
                        &column->varcollid);
  return column;
}

bool Locus::Confines(List* clauses, List* targets) const {
  return list_intersection(get_sortgrouplist_exprs(clauses, targets), exact) != NIL;
}

Locus Colocation::OfEntry(Query* query, int index, List* ambient) const {
  const RangeTblEntry* entry = rt_fetch(index, query->rtable);
  if (entry->securityQuals != NIL || entry->security_barrier || entry->tablesample != nullptr) {
    return {};
  }
  if (entry->rtekind == RTE_SUBQUERY) {
    return OfQuery(entry->subquery, OneLevelDown(ambient), index);
  }
  if (entry->rtekind == RTE_RELATION && split != nullptr) {
    return {entry == split ? LocusKind::kPartitioned : LocusKind::kComplete};
  }
  // The union of its partitions has no primary key that would allow ungrouped columns.
  if (entry->relkind == RELKIND_PARTITIONED_TABLE &&
      (!entry->inh || query->constraintDeps != NIL)) {
    return {};
  }
  const std::optional<Table> table = DistributionOf(entry);
  if (!table || table->is_reference() || table->chunks != chunks) {
    return {table && table->is_reference() ? LocusKind::kComplete : LocusKind::kNone};
  }
  List* key = list_make1(KeyColumn(entry->relid, table->key, static_cast<Index>(index)));
  return {LocusKind::kPartitioned, key, key, EstimatedRows(entry->relid)};
}

Locus Colocation::OfOuterJoin(Query* query, const JoinExpr* join, List* ambient) const {
  const bool swapped = join->jointype == JOIN_RIGHT;
  Locus kept = OfJoinTree(query, swapped ? join->rarg : join->larg, ambient);
  JoinMember nullable = {nullptr, OfJoinTree(query, swapped ? join->larg : join->rarg, ambient),
                         false};
  Locus joined = kept;
  Grow(joined, list_make1(&nullable), Conjuncts(join->quals));
  if ((!nullable.placed && !nullable.locus.complete()) ||
      !HasLocalSubqueries(join->quals, ambient) ||
      (join->jointype == JOIN_FULL && kept.kind != nullable.locus.kind)) {
    return {};
  }
  kept.keys = nullable.placed ? list_union(kept.keys, nullable.locus.keys) : kept.keys;
  kept.exact = join->jointype == JOIN_FULL ? NIL : kept.exact;
  return kept;
}

Locus Colocation::OfJoinTree(Query* query, Node* tree, List* ambient, Movement* movement) const {
  check_stack_depth();
  List* nodes = NIL;
  List* conditions = NIL;
  FlattenInnerJoins(tree, nodes, conditions);
  Locus locus = {LocusKind::kComplete, ambient};
  List* members = NIL;
  for (Node* node : Each(nodes)) {
    const Locus own = IsA(node, RangeTblRef)
                          ? OfEntry(query, castNode(RangeTblRef, node)->rtindex, ambient)
                          : OfOuterJoin(query, castNode(JoinExpr, node), ambient);
    members = lappend(members, &(*New<JoinMember>() = {node, own, own.complete()}));
    locus.keys = own.complete() ? list_union(locus.keys, own.keys) : locus.keys;
  }
  Grow(locus, members, conditions);
  // Of the members that the ambient keys do not confine, the largest decides where the rows are.
  JoinMember* anchor = nullptr;
  for (JoinMember* member : Each<JoinMember>(members)) {
    if (!member->placed && member->locus.partitioned() &&
        (anchor == nullptr || member->locus.rows > anchor->locus.rows)) {
      anchor = member;
    }
  }
  if (anchor != nullptr) {
    List* new_key =
        movement != nullptr && movement->rehash ? OtherJoinColumn(*anchor, conditions) : NIL;
    anchor->placed = new_key == NIL;
    locus = new_key == NIL ? anchor->locus
                           : Locus{LocusKind::kPartitioned, new_key, new_key, anchor->locus.rows};
    Grow(locus, members, conditions);
  }
  for (const JoinMember* member : Each<JoinMember>(members)) {
    if (member->placed) {
      continue;
    }
    if (movement == nullptr || anchor == nullptr || !IsA(member->node, RangeTblRef)) {
      return {};
    }
    movement->entries =
        lappend_int(movement->entries, castNode(RangeTblRef, member->node)->rtindex);
    movement->anchor =
        IsA(anchor->node, RangeTblRef) ? castNode(RangeTblRef, anchor->node)->rtindex : 0;
  }
  for (Node* condition : Each(conditions)) {
    if (!IsLocalCondition(condition, list_union(locus.keys, ambient))) {
      return {};
    }
  }
  return locus;
}

bool Colocation::HasLocalSubqueries(void* expression, List* keys) const {
  return !AnyInTree(expression, 0, [&](Node* node, int depth) {
    return depth == 0 && IsA(node, Query) &&
           !OfQuery(castNode(Query, node), OneLevelDown(keys)).complete();
  });
}

bool Colocation::IsLocalCondition(Node* condition, List* keys) const {
  if (const auto* in = reinterpret_cast<SubLink*>(condition);
      IsA(condition, SubLink) && in->subLinkType == ANY_SUBLINK) {
    if (const HashEquality is = HashEquality::Of(in->testexpr);
        HasKey(keys, is.left) && IsA(is.right, Param)) {
      const Locus inner = OfQuery(castNode(Query, in->subselect), OneLevelDown(keys));
      return inner.complete() || (inner.partitioned() && inner.keys != NIL);
    }
  }
  return HasLocalSubqueries(condition, keys);
}

Locus Colocation::OfQuery(Query* query, List* ambient, int as) const {
  const Locus from =
      IsSimpleLevel(query) ? OfJoinTree(query, AsNode(query->jointree), ambient) : Locus();
  if (from.kind == LocusKind::kNone ||
      !HasLocalSubqueries(list_make3(query->targetList, query->havingQual, query->returningList),
                          list_union(from.keys, ambient)) ||
      !HasLocalSubqueries(list_make3(query->limitCount, query->limitOffset, query->windowClause),
                          ambient)) {
    return {};
  }
  const bool limited = query->limitCount != nullptr || query->limitOffset != nullptr;
  // Each copy of a reference table could choose other rows.
  if (!runs_once && (limited || query->hasWindowFuncs || query->hasDistinctOn) &&
      !ReadsPartitions(query)) {
    return {};
  }
  const bool grouped = query->hasAggs || query->groupClause != NIL || query->havingQual != nullptr;
  // Applications count on the order of a sorted subquery.
  bool confined =
      !limited && query->sortClause == NIL &&
      (!grouped || from.Confines(query->groupClause, query->targetList)) &&
      (query->distinctClause == NIL || from.Confines(query->distinctClause, query->targetList));
  for (const WindowClause* window : Each<WindowClause>(query->windowClause)) {
    confined = confined && from.Confines(window->partitionClause, query->targetList);
  }
  Locus locus = {from.complete() || confined ? from.kind : LocusKind::kNone, NIL, NIL, from.rows};
  for (TargetEntry* target : Each<TargetEntry>(query->targetList)) {
    if (!target->resjunk && HasKey(from.keys, target->expr)) {
      locus.keys = lappend(locus.keys, makeVarFromTargetEntry(as, target));
      locus.exact =
          HasKey(from.exact, target->expr) ? lappend(locus.exact, llast(locus.keys)) : locus.exact;
    }
  }
  return locus;
}

}  // namespace pgquorum::sharding
