#include "extension/sharding/plan/pushdown.h"

#include "extension/sharding/catalog.h"
#include "extension/sharding/plan/guards.h"
#include "extension/sharding/plan/inputs.h"
#include "extension/sharding/plan/partition_unions.h"
#include "extension/sharding/plan/paths.h"
#include "extension/sharding/plan/policies.h"
#include "extension/sharding/plan/printing.h"
#include "extension/sharding/plan/read_ahead.h"
#include "extension/sharding/plan/standby_split.h"
#include "extension/sharding/plan/surplus_rows.h"
#include "extension/sharding/table/access_method.h"
#include "extension/sharding/table/ddl.h"
#include "extension/sharding/table/pruning.h"
#include "pgcommon/compat_planner.h"

extern "C" {
#include "commands/trigger.h"
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"
#include "rewrite/rewriteManip.h"
#include "utils/partcache.h"
}

namespace pgquorum::sharding {
namespace {

// The distributed tables of a query and its subqueries.
struct Census {
  explicit Census(Query* query) {
    ForEachRangeEntry(query, [this](const RangeTblEntry* entry) {
      const std::optional<Table> table = DistributionOf(entry);
      partition = table && table->relation != entry->relid ? table->relation : partition;
      tables += table ? 1 : 0;
      if (const double own = table && !table->is_reference() ? EstimatedRows(entry->relid) : 0;
          own > rows) {
        rows = own;
        chunks = table->chunks;
      }
    });
  }

  int tables = 0;
  int chunks = 0;  // of the largest
  double rows = 0;
  Oid partition = InvalidOid;  // of any partitioned table
};

// The value whose chunk has all that the query needs, or null.
Node* SoleKey(Query* query, const Colocation& colocation) {
  int attempts = 16;
  Node* found = nullptr;
  AnyInTree(query, -1, [&](Node* node, int depth) {
    const HashEquality is = HashEquality::Of(node);
    for (Node* value : {is.right, is.left}) {
      // Below the top, a column of an outer query has another level.
      if (value != nullptr && !is.any && found == nullptr &&
          Shipment().IsValue(value, depth == 0 ? 0 : INT_MAX) && --attempts >= 0 &&
          colocation.OfQuery(query, list_make1(value)).complete()) {
        found = value;
      }
    }
    return found != nullptr;
  });
  return found;
}

void SetRoute(Query* query, const Locus& locus, ScanPlan& plan) {
  List* members = NIL;
  List* conditions = NIL;
  FlattenInnerJoins(AsNode(query->jointree), members, conditions);
  if (const HashEquality route = FindRoute(conditions, locus.keys, {}); route.right != nullptr) {
    plan.route = list_make1(route.right);
    plan.spec.route_is_array = route.any;
  }
}

bool ReducesRows(const Query* query) {
  return query->hasAggs || query->groupClause != NIL || query->limitCount != nullptr ||
         query->distinctClause != NIL || query->hasWindowFuncs;
}

// Such a query has nothing to push down or read ahead but what its table's scan does.
bool OnlyScansTable(const Query* query) {
  return query->commandType == CMD_SELECT && list_length(query->rtable) == 1 &&
         rt_fetch(1, query->rtable)->rtekind == RTE_RELATION && !query->hasSubLinks &&
         query->cteList == NIL && query->rowMarks == NIL && !ReducesRows(query);
}

ScanPlan PlanFor(const Census& census, const PlanRequest& request) {
  ScanPlan plan;
  plan.spec.chunks = census.chunks;
  plan.spec.parallel = request.parallel;
  return plan;
}

// Replaces `level`, of which `query` is the form with inlined policies.
bool PushWhole(Query* level, Query* query, const Census& census, ScanPlan plan) {
  const Colocation colocation = {.chunks = census.chunks, .runs_once = true};
  Node* key = census.chunks == 0 ? nullptr : SoleKey(query, colocation);
  if (key != nullptr) {
    plan.route = list_make1(key);
  } else if (!plan.spec.writes) {
    if (census.chunks != 0 || !colocation.OfQuery(query, NIL).complete()) {
      return false;
    }
  } else if (const Colocation each = {census.chunks}; each.OfQuery(query, NIL).partitioned()) {
    SetRoute(query, each.OfJoinTree(query, AsNode(query->jointree), NIL), plan);
  } else {
    return false;
  }
  const Split split = WholeQuery(query, {});
  KeyUses uses(plan.route);
  if (!Shipment{.key_uses = &uses}.Accepts(split.fragment) || uses.IsUndecided()) {
    return false;
  }
  constexpr double kRowsOfKey = 10;
  InstallSplit(level, split, plan, kRowsOfKey);
  return true;
}

void PushSelect(Query* query, bool top, const PlanRequest& request) {
  const Census census(query);
  const bool lone_table = census.tables == 1 && list_length(query->jointree->fromlist) == 1 &&
                          IsA(linitial(query->jointree->fromlist), RangeTblRef);
  if (census.tables == 0 || query->setOperations != nullptr ||
      (lone_table && !ReducesRows(query))) {
    return;
  }
  // The planner can turn such a subquery into a join, where a fragment would run for each row.
  if (!top && !ReducesRows(query) && contain_vars_of_level(AsNode(query), 1)) {
    return;
  }
  ScanPlan plan = PlanFor(census, request);
  Query* inlined = InlinePolicies(query);
  if (PushWhole(query, inlined, census, plan) || !*Preloaded().distributed_query ||
      census.rows < *Preloaded().threshold_rows) {
    return;
  }
  const Split split = SplitPartitioned(inlined, {census.chunks}, plan);
  if (Query* fragment = split.fragment;
      fragment != nullptr &&
      (ReducesRows(fragment) || plan.inputs != NIL || Census(fragment).tables > 1)) {
    const double rows = fragment->groupClause != NIL ? census.rows / 10
                        : fragment->hasAggs          ? census.chunks
                                                     : census.rows;
    InstallSplit(query, split, plan, rows);
  }
}

// Whether the coordinator has nothing to check, compute or fire for the rows of this change.
bool ChangesRowsAlone(const Query* query, Relation relation, const Table& table) {
  const bool updates = query->commandType == CMD_UPDATE;
  const auto bit = [](int column) { return column - FirstLowInvalidHeapAttributeNumber; };
  Bitmapset* watched = bms_make_singleton(bit(table.key));
  pull_varattnos(AsNode(RelationGetPartitionQual(relation)), 1, &watched);
  for (int i = 0; relation->trigdesc != nullptr && i < relation->trigdesc->numtriggers; ++i) {
    const Trigger& trigger = relation->trigdesc->triggers[i];
    const int kind = RI_FKey_trigger_type(trigger.tgfoid);
    // A deferred check belongs to a row version.
    if (kind == RI_TRIGGER_NONE || (kind == RI_TRIGGER_FK ? trigger.tgdeferrable : !updates)) {
      return false;
    }
    watched = bms_add_members(watched, RelationGetIndexAttrBitmap(relation, INDEX_ATTR_BITMAP_KEY));
  }
  for (const ForeignKeyCacheInfo* key : Each<ForeignKeyCacheInfo>(RelationGetFKeyList(relation))) {
    for (int i = 0; i < key->nkeys; ++i) {
      watched = bms_add_member(watched, bit(key->conkey[i]));
    }
  }
  const TupleConstr* constraints = updates ? relation->rd_att->constr : nullptr;
  bool alone = constraints == nullptr ||
               !(constraints->has_generated_stored || compat::HasVirtualColumns(relation->rd_att) ||
                 compat::HasUnvalidatedNotNull(relation->rd_att));
  for (int i = 0; constraints != nullptr && i < constraints->num_check; ++i) {
    pull_varattnos(AsNode(stringToNode(constraints->check[i].ccbin)), 1, &watched);
    alone = alone && constraints->check[i].ccvalid && !bms_is_member(bit(0), watched);
  }
  // The old row has passed such a check as a policy, and the new one has the same values.
  for (const WithCheckOption* check : Each<WithCheckOption>(query->withCheckOptions)) {
    alone = alone && !checkExprHasSubLink(check->qual) &&
            list_member(rt_fetch(query->resultRelation, query->rtable)->securityQuals, check->qual);
    pull_varattnos(alone ? check->qual : nullptr, static_cast<Index>(query->resultRelation),
                   &watched);
  }
  for (const TargetEntry* target : Each<TargetEntry>(query->targetList)) {
    alone = alone && !target->resjunk && !bms_is_member(bit(target->resno), watched);
  }
  return alone;
}

// A chunk stores null for it. The planner puts in the expression, so table scans do not ask for it.
bool ReadsVirtualColumn(Node* query, int /*depth*/) {
  return compat::kHasVirtualColumns && IsA(query, Query) &&
         AnyInTree(query, -1, [query](Node* node, int depth) {
           const auto* column = reinterpret_cast<Var*>(node);
           return IsA(node, Var) && static_cast<int>(column->varlevelsup) == depth &&
                  compat::IsVirtualColumn(rt_fetch(column->varno, castNode(Query, query)->rtable),
                                          column->varattno);
         });
}

// Null if the statement has to go row by row.
PlannedStmt* PushChange(Query* query, const Table& table, const PlanRequest& request) {
  Relation relation = table_open(table.relation, NoLock);
  // A cascade above READ COMMITTED checks each row against a second snapshot.
  const bool alone =
      !table.is_reference() && !InNoForceRLSOperation() && ChangesRowsAlone(query, relation, table);
  table_close(relation, NoLock);
  const CmdType command = query->commandType;
  const bool returning = query->returningList != NIL;
  const Census census(query);
  ScanPlan plan = PlanFor(census, request);
  plan.spec.writes = true;
  if (!alone || AnyInTree(query, -1, ReadsVirtualColumn)) {
    return nullptr;
  }
  Query unchecked = *InlinePolicies(query);
  unchecked.withCheckOptions = NIL;
  if (!PushWhole(query, &unchecked, census, plan)) {
    return nullptr;
  }
  PlannedStmt* statement = request.Plan(query);
  statement->commandType = command;
  statement->hasReturning = returning;
  return statement;
}

// Locked rows are checked again, which a fragment cannot do. An aggregate of an outer query would
// change its level.
bool BarsFragments(Node* node, int /*depth*/) {
  const auto* query = reinterpret_cast<Query*>(node);
  return IsA(node, Query) ? query->rowMarks != NIL || (query->commandType != CMD_SELECT &&
                                                       query->commandType != CMD_INSERT)
                          : IsA(node, GroupingFunc) ||
                                (IsA(node, Aggref) && castNode(Aggref, node)->agglevelsup > 0);
}

}  // namespace

void SpellOutGroups(Query* query) {
  List* inner_first = NIL;
  const bool has_sets = AnyInTree(query, -1, [&](Node* node, int) {
    const bool grouped = IsA(node, Query) && compat::HasGroupEntry(castNode(Query, node));
    inner_first = grouped ? lcons(node, inner_first) : inner_first;
    return grouped && castNode(Query, node)->groupingSets != NIL;
  });
  for (Query* grouped : Each<Query>(has_sets ? NIL : inner_first)) {
    compat::RemoveGroupEntry(grouped);
  }
}

Split SplitPartitioned(Query* query, const Colocation& colocation, ScanPlan& plan) {
  if (compat::HasGroupEntry(query)) {
    return {};
  }
  List* shipped = NIL;
  List* with_subquery = NIL;
  List* local = NIL;
  for (Node* condition : Each(Conjuncts(query->jointree->quals))) {
    List*& kind = !colocation.shipment().Accepts(condition) ? local
                  : AnyInTree(condition, 0, [](Node* node, int) { return IsA(node, SubLink); })
                      ? with_subquery
                      : shipped;
    kind = lappend(kind, condition);
  }
  // Such a condition may still prune partitions.
  if (local != NIL && OidIsValid(Census(query).partition)) {
    return {};
  }
  Query* from = FromClauseOf(query);
  from->jointree->quals = AllOf(shipped);
  const Locus locus = PartitionJoin(query, from, colocation, plan);
  if (!locus.partitioned()) {
    return {};
  }
  for (Node* condition : Each(with_subquery)) {
    List*& kind = colocation.IsLocalCondition(condition, locus.keys) ? shipped : local;
    kind = lappend(kind, condition);
  }
  from->jointree->quals = AllOf(shipped);
  SetRoute(from, locus, plan);
  return SplitQuery(query, from, local, colocation, locus);
}

void InstallSplit(Query* query, const Split& split, ScanPlan plan, double rows) {
  KeyUses uses(plan.route);
  Shipment shipment = {.parameters = plan.parameters, .key_uses = &uses};
  const Census census(split.fragment);
  Query* printed = split.fragment;
  if (OidIsValid(census.partition)) {
    plan.parents = NameParents(printed = Copy(printed));
  }
  plan.sql = PrintQuery(printed, shipment);
  plan.parameters = shipment.parameters;
  plan.scan_keys = shipment.scan_keys;
  plan.route = uses.GuardedRoute();
  plan.spec.may_raise =
      !AnyInTree(plan.parameters, 0, [](Node* node, int) { return IsA(node, Var); }) ||
      MayRaise(split.fragment);
  plan.spec.joins |= census.tables > 1 ? kColocatedJoin : 0;
  compat::ClearRangeTable(split.merge);
  split.merge->rtable = list_make1(FragmentEntry(
      plan, plan.spec.writes ? split.fragment->returningList : split.fragment->targetList, rows));
  // Standbys and routers look for a distributed table among the entries. This one takes no lock.
  rt_fetch(1, split.merge->rtable)->relid = census.partition;
  split.merge->hasSubLinks = split.merge->hasSubLinks || plan.inputs != NIL;
  AnyInTree(split.fragment, -1, [&](Node* node, int) {
    for (RangeTblEntry* entry :
         Each<RangeTblEntry>(IsA(node, Query) ? castNode(Query, node)->rtable : NIL)) {
      // From PostgreSQL 16 on, the subquery that a view became has the view's lock and privileges.
      if (entry->rtekind == RTE_RELATION ||
          (entry->rtekind == RTE_SUBQUERY && entry->rellockmode != NoLock)) {
        RangeTblEntry* copy = compat::CopyRangeEntry(castNode(Query, node), entry, split.merge);
        copy->rtekind = RTE_RELATION;
        copy->subquery = nullptr;
      }
    }
    return false;
  });
  *query = *Copy(split.merge);  // the planner changes nodes that the two may share
}

PlannedStmt* PlanWithFragments(Query* query, const PlanRequest& request) {
  // During ALTER TABLE, only a table scan brings the chunks up to date.
  if (ValidatesRows() || (request.parallel <= 1 && OnlyScansTable(query))) {
    return request.Plan(query);
  }
  if (RangeTblEntry* parent =
          query->returningList == NIL ? nullptr : rt_fetch(query->resultRelation, query->rtable);
      parent != nullptr && list_member_oid(PartitionedRelations(), parent->relid)) {
    RefuseUseOfSystemColumns(query, parent);
  }
  if (!HasTables() || Census(query).tables == 0) {
    return request.parallel > 1 && !AnyInTree(query, -1, BarsFragments)
               ? PlanOverStandbys(query, request)
               : request.Plan(query);
  }
  RangeTblEntry* target =
      query->resultRelation == 0 ? nullptr : rt_fetch(query->resultRelation, query->rtable);
  if (const std::optional<Table> table =
          target == nullptr ? std::nullopt : FindTable(target->relid)) {
    RefuseUseOfSystemColumns(query, target);
    const bool changes = query->commandType == CMD_UPDATE || query->commandType == CMD_DELETE;
    if (PlannedStmt* statement = changes ? PushChange(query, *table, request) : nullptr) {
      return statement;
    }
  }
  if (!AnyInTree(query, -1, BarsFragments) && !AnyInTree(query, -1, ReadsVirtualColumn)) {
    SpellOutGroups(query);
    AnyInTree(query, -1, [&](Node* node, int depth) {
      if (IsA(node, Query) && castNode(Query, node)->commandType == CMD_SELECT) {
        PushSelect(castNode(Query, node), depth < 0, request);
      }
      return false;
    });
  }
  return PlanWithReadAhead(query, request);
}

}  // namespace pgquorum::sharding
