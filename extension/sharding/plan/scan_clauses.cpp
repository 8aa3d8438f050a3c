#include "extension/sharding/plan/scan_clauses.h"

#include "extension/sharding/plan/merge.h"
#include "extension/sharding/plan/printing.h"
#include "extension/sharding/table/row_locks.h"

extern "C" {
#include "optimizer/appendinfo.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "optimizer/paths.h"
#include "optimizer/prep.h"
#include "utils/typcache.h"
}

namespace pgquorum::sharding {
namespace {

// In the columns of a partition, or of a branch of UNION ALL.
Node* ForMember(PlannerInfo* root, Index member, Node* expression) {
  AppendRelInfo* link =
      root->append_rel_array == nullptr ? nullptr : root->append_rel_array[member];
  return link == nullptr ? expression
                         : adjust_appendrel_attrs(
                               root, ForMember(root, link->parent_relid, expression), 1, &link);
}

// Null if a chunk cannot apply them.
const char* OrderAndLimit(PlannerInfo* root, Oid relation, Shipment& shipment) {
  const Query* query = root->parse;
  Node* limit = LimitOfChunk(query);
  if (query->hasAggs || query->groupClause != NIL || query->groupingSets != NIL ||
      root->hasHavingQual || query->distinctClause != NIL || query->hasWindowFuncs ||
      query->hasTargetSRFs || query->limitOption == LIMIT_OPTION_WITH_TIES ||
      (limit != nullptr && !shipment.Accepts(limit))) {
    return nullptr;
  }
  StringInfo text = makeStringInfo();
  for (SortGroupClause* clause : Each<SortGroupClause>(query->sortClause)) {
    Node* key = get_sortgroupclause_expr(clause, root->processed_tlist);
    if (contain_subplans(key)) {
      return nullptr;
    }
    const Oid collation = exprCollation(key);
    key = ForMember(root, shipment.relation, key);
    const TypeCacheEntry* type =
        lookup_type_cache(exprType(key), TYPECACHE_LT_OPR | TYPECACHE_GT_OPR);
    if (exprCollation(key) != collation || !shipment.AcceptsOutput(key, /*sorted=*/true) ||
        clause->sortop >= FirstGenbkiObjectId ||
        (clause->sortop != type->lt_opr && clause->sortop != type->gt_opr)) {
      return nullptr;
    }
    appendStringInfo(text, "%s %s %s NULLS %s", text->len == 0 ? " ORDER BY" : ",",
                     PrintExpression(key, relation, shipment),
                     clause->sortop == type->lt_opr ? "ASC" : "DESC",
                     clause->nulls_first ? "FIRST" : "LAST");
  }
  if (limit != nullptr) {
    appendStringInfo(text, " LIMIT %s", PrintExpression(limit, relation, shipment));
  }
  return text->data;
}

bool IsLimitedToOneRow(const Query* query) {
  const auto* count = reinterpret_cast<Const*>(query->limitCount);
  return count != nullptr && IsA(count, Const) && !count->constisnull &&
         DatumGetInt64(count->constvalue) == 1;
}

// Only the new row tells which lock such an update needs.
bool MayUpdateKey(const PlannerInfo* root, Oid relation) {
  Relation table = table_open(relation, NoLock);
  const Bitmapset* keys = RelationGetIndexAttrBitmap(table, INDEX_ATTR_BITMAP_KEY);
  table_close(table, NoLock);
  for (int i = 0; i < list_length(root->update_colnos); ++i) {
    if (bms_is_member(list_nth_int(root->update_colnos, i) - FirstLowInvalidHeapAttributeNumber,
                      keys)) {
      return true;
    }
  }
  return false;
}

void SetRowLock(ScanPlan& plan, const char* order, LockTupleMode mode, LockWaitPolicy policy) {
  plan.spec.lock = mode;
  plan.locking_sql = psprintf("%s%s %s", plan.sql, order, LockingClause(mode, policy));
}

// Another part of a WITH could change the same rows.
void LockRowsToChange(const PlannerInfo* root, const Table& table, ScanPlan& plan) {
  const CmdType command = root->parse->commandType;
  if (!table.is_reference() && root->query_level == 1 && !root->parse->hasModifyingCTE &&
      (command == CMD_DELETE || (command == CMD_UPDATE && !MayUpdateKey(root, table.relation)))) {
    SetRowLock(plan, "", command == CMD_DELETE ? LockTupleExclusive : LockTupleNoKeyExclusive,
               LockWaitBlock);
  }
}

}  // namespace

void AddScanClauses(PlannerInfo* root, RelOptInfo* rel, const Table& table, Shipment& shipment,
                    ScanPlan& plan) {
  const Query* query = root->parse;
  const bool is_member = IS_OTHER_REL(rel);
  if (!bms_equal(root->all_baserels, is_member ? rel->top_parent_relids : rel->relids) ||
      (is_member && plan.spec.keeps_rows)) {
    return;
  }
  const bool limited = query->limitCount != nullptr;
  if (!plan.spec.keeps_rows) {
    const char* order = limited ? OrderAndLimit(root, table.relation, shipment) : nullptr;
    plan.sql = order == nullptr ? plan.sql : psprintf("%s%s", plan.sql, order);
    return;
  }
  // A locking scan makes all its groups take part in the commit, which few rows do not repay.
  constexpr double kManyRows = 10;
  const bool one_chunk = table.chunks <= 1 || (plan.route != NIL && !plan.spec.route_is_array);
  if (!one_chunk && (limited || query->sortClause != NIL || rel->rows < kManyRows)) {
    return;
  }
  if (static_cast<Index>(query->resultRelation) == rel->relid) {
    return LockRowsToChange(root, table, plan);
  }
  const PlanRowMark* mark = get_plan_rowmark(root->rowMarks, rel->relid);
  if (mark == nullptr || mark->strength == LCS_NONE ||
      (table.is_reference() && mark->strength == LCS_FORUPDATE)) {
    return;
  }
  const bool one_row =
      IsLimitedToOneRow(query) || relation_has_unique_index_for(root, rel, NIL, NIL, NIL);
  const char* order = OrderAndLimit(root, table.relation, shipment);
  if (order != nullptr && (one_row || limited || root->query_level == 1) &&
      !contain_volatile_functions(AsNode(root->processed_tlist))) {
    static_assert(LCS_FORUPDATE - LCS_FORKEYSHARE == LockTupleExclusive);
    SetRowLock(plan, order, static_cast<LockTupleMode>(mark->strength - LCS_FORKEYSHARE),
               mark->waitPolicy);
    plan.spec.locks_if_drained = !one_row;
  }
}

}  // namespace pgquorum::sharding
