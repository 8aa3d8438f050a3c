#include "extension/sharding/plan/standby_split.h"

#include "extension/sharding/plan/pushdown.h"
#include "extension/sharding/session/standby_cursor.h"
#include "extension/sharding/shard/server.h"
#include "pgcommon/compat_executor.h"

extern "C" {
#include "access/relation.h"
#include "catalog/namespace.h"
#include "catalog/pg_am.h"
#include "catalog/pg_operator.h"
#include "parser/parsetree.h"
#include "storage/bufmgr.h"
}

namespace pgquorum::sharding {
namespace {

// A standby parses the text and checks privileges itself, as the current role.
bool StandbyCanRead(const RangeTblEntry* entry) {
  if (entry->rtekind != RTE_RELATION || entry->relkind == RELKIND_VIEW) {
    return true;
  }
  Relation table = relation_open(entry->relid, NoLock);
  const FormData_pg_class& form = *table->rd_rel;
  const bool can = entry->relid >= FirstNormalObjectId && form.relam == HEAP_TABLE_AM_OID &&
                   RelationIsPermanent(table) && !form.relhassubclass && !form.relrowsecurity &&
                   pg_class_aclcheck(entry->relid, GetUserId(), ACL_SELECT) == ACLCHECK_OK &&
                   compat::MayUseSchema(form.relnamespace);
  relation_close(table, NoLock);
  return can;
}

// Ranges are conditions on ctid. The name of a join hides that of its tables, and so does a column
// that is given this name.
bool HidesCtid(const RangeTblEntry* entry) {
  return entry->alias != nullptr &&
         (entry->rtekind == RTE_JOIN ||
          list_member(entry->alias->colnames, makeString(pstrdup("ctid"))));
}

// 0 if no table is large enough.
int LargestTable(const Query* query) {
  int largest = 0;
  auto most = static_cast<BlockNumber>(min_parallel_table_scan_size);
  for (int index = 1; index <= list_length(query->rtable); ++index) {
    if (const RangeTblEntry* entry = rt_fetch(index, query->rtable);
        entry->rtekind == RTE_RELATION && entry->relkind != RELKIND_VIEW) {
      Relation table = table_open(entry->relid, NoLock);
      const bool few_rows =
          table->rd_rel->reltuples >= 0 &&
          static_cast<double>(table->rd_rel->reltuples) < *Preloaded().threshold_rows;
      if (const BlockNumber blocks = RelationGetNumberOfBlocks(table);
          blocks >= most && !few_rows) {
        most = blocks;
        largest = index;
      }
      table_close(table, NoLock);
    }
  }
  return largest;
}

bool ScansAllOf(const Plan* plan, int index) {
  if (plan == nullptr) {
    return false;
  }
  const bool whole =
      IsA(plan, SeqScan) ||
      (IsA(plan, IndexOnlyScan) && reinterpret_cast<const IndexOnlyScan*>(plan)->indexqual == NIL);
  return (whole && static_cast<int>(reinterpret_cast<const Scan*>(plan)->scanrelid) == index) ||
         ScansAllOf(plan->lefttree, index) || ScansAllOf(plan->righttree, index);
}

int PlannedWorkers(const Plan* plan) {
  for (; plan != nullptr; plan = plan->lefttree) {
    if (IsA(plan, Gather) || IsA(plan, GatherMerge)) {
      return IsA(plan, Gather) ? reinterpret_cast<const Gather*>(plan)->num_workers
                               : reinterpret_cast<const GatherMerge*>(plan)->num_workers;
    }
  }
  return 0;
}

// The scan replaces the first two parameters. No query has these values.
void RestrictToRange(Query* fragment, int index, ScanPlan& plan) {
  List* conditions = Conjuncts(fragment->jointree->quals);
  for (const Oid comparison : {Oid{TIDGreaterEqOperator}, Oid{TIDLessOperator}}) {
    Const* bound = makeNullConst(TIDOID, static_cast<int32>(comparison), InvalidOid);
    plan.parameters = lappend(plan.parameters, bound);
    conditions =
        lappend(conditions, make_opclause(comparison, BOOLOID, false,
                                          AsExpr(makeVar(index, SelfItemPointerAttributeNumber,
                                                         TIDOID, -1, InvalidOid, 0)),
                                          AsExpr(bound), InvalidOid, InvalidOid));
  }
  fragment->jointree->quals = AllOf(conditions);
}

}  // namespace

PlannedStmt* PlanOverStandbys(Query* query, const PlanRequest& request) {
  bool qualifies = query->commandType == CMD_SELECT && query->hasAggs &&
                   (request.options & CURSOR_OPT_PARALLEL_OK) != 0 && !IsInParallelMode() &&
                   !IsServingRequest() && *Preloaded().distributed_query &&
                   Preloaded().gate_is_open() && ReadyStandbys() != NIL &&
                   OidIsValid(InternalTable("shard_table"));
  ForEachRangeEntry(query, [&](const RangeTblEntry* entry) {
    qualifies = qualifies && StandbyCanRead(entry) && !HidesCtid(entry);
  });
  const int index = qualifies ? LargestTable(query) : 0;
  if (index == 0) {
    return request.Plan(query);
  }
  PlannedStmt* local = request.Plan(Copy(query));
  SpellOutGroups(query);
  ScanPlan plan;
  plan.spec.parallel = request.parallel;
  plan.spec.split = rt_fetch(index, query->rtable)->relid;
  // Each node adds one process, which must not be fewer than this one has by itself.
  const bool pays = ScansAllOf(local->planTree, index) &&
                    PlannedWorkers(local->planTree) <= list_length(ReadyStandbys()) + 1;
  const Split split =
      pays ? SplitPartitioned(query, {.split = rt_fetch(index, query->rtable)}, plan) : Split();
  if (split.fragment == nullptr || !split.fragment->hasAggs) {
    return local;
  }
  RestrictToRange(split.fragment, index, plan);
  InstallSplit(query, split, plan, local->planTree->plan_rows * request.parallel);
  PlannedStmt* statement = request.Plan(query);
  statement->dependsOnRole = true;
  return statement;
}

}  // namespace pgquorum::sharding
