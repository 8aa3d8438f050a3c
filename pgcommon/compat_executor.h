// The part of compat.h about running queries and changing rows.
#pragma once

#include "pgcommon/compat.h"

extern "C" {
#include "access/tableam.h"
#include "catalog/pg_namespace.h"
#include "commands/explain.h"
#include "commands/trigger.h"
#include "parser/parse_relation.h"
#include "pgstat.h"
#include "rewrite/rewriteHandler.h"
#include "utils/snapmgr.h"
#if PG_VERSION_NUM >= 180000
#include "commands/explain_format.h"
#include "commands/explain_state.h"
#endif
}

namespace pgquorum::compat {

inline void RunToEnd(QueryDesc* query) {
#if PG_VERSION_NUM >= 180000
  ExecutorRun(query, ForwardScanDirection, 0);
#else
  ExecutorRun(query, ForwardScanDirection, 0, true);
#endif
}

// Which indexes a new row version needs entries in; zero for none.
#if PG_VERSION_NUM >= 160000
using UpdatedIndexes = TU_UpdateIndexes;
inline constexpr UpdatedIndexes kAllIndexes = TU_All;
#else
using UpdatedIndexes = bool;
inline constexpr UpdatedIndexes kAllIndexes = true;
#endif

// `is_update` lets indexes tidy up old versions; it needs the target's range table entry.
inline void InsertIndexEntries(ResultRelInfo* target, TupleTableSlot* slot, EState* state,
                               [[maybe_unused]] UpdatedIndexes updated = {},
                               bool is_update = false) {
#if PG_VERSION_NUM >= 160000
  ExecInsertIndexTuples(target, slot, state, is_update, false, nullptr, NIL,
                        updated == TU_Summarizing);
#else
  ExecInsertIndexTuples(target, slot, state, is_update, false, nullptr, NIL);
#endif
}

// These two keep the indexes and queue the AFTER triggers.
inline void AfterInsert(ResultRelInfo* target, TupleTableSlot* slot, EState* state) {
  InsertIndexEntries(target, slot, state);
  ExecARInsertTriggers(state, target, slot, NIL, nullptr);
}

inline TM_Result UpdateRow(ResultRelInfo* target, ItemPointer tid, TupleTableSlot* slot,
                           EState* state, CommandId command, Snapshot crosscheck,
                           TM_FailureData* failure, LockTupleMode* mode) {
  UpdatedIndexes updated = {};
  const TM_Result result =
      table_tuple_update(target->ri_RelationDesc, tid, slot, command, GetActiveSnapshot(),
                         crosscheck, true, failure, mode, &updated);
  if (result == TM_Ok) {
    if (updated != UpdatedIndexes()) {
      InsertIndexEntries(target, slot, state, updated);
    }
    ExecARUpdateTriggers(state, target, nullptr, nullptr, tid, nullptr, slot, NIL, nullptr, false);
  }
  return result;
}

#if PG_VERSION_NUM >= 160000
inline constexpr auto kSetNewStorage = &TableAmRoutine::relation_set_new_filelocator;
#else
inline constexpr auto kSetNewStorage = &TableAmRoutine::relation_set_new_filenode;
#endif

inline void ReportVacuum(Relation table, PgStat_Counter live_rows) {
#if PG_VERSION_NUM >= 180000
  pgstat_report_vacuum(table->rd_id, false, live_rows, 0, GetCurrentStatementStartTimestamp());
#else
  pgstat_report_vacuum(table->rd_id, false, live_rows, 0);
#endif
}

inline bool MayUseSchema(Oid schema) {
#if PG_VERSION_NUM >= 160000
  return object_aclcheck(NamespaceRelationId, schema, GetUserId(), ACL_USAGE) == ACLCHECK_OK;
#else
  return pg_namespace_aclcheck(schema, GetUserId(), ACL_USAGE) == ACLCHECK_OK;
#endif
}

// What has requiredPerms, checkAsUser and the column sets of a table in a query.
inline auto* PermissionsOf([[maybe_unused]] const Query* query, RangeTblEntry* entry) {
#if PG_VERSION_NUM >= 160000
  return getRTEPermissionInfo(query->rteperminfos, entry);
#else
  return entry;
#endif
}

inline void InitRangeTable(EState* state, RangeTblEntry* only) {
#if PG_VERSION_NUM >= 160000
  List* permissions = NIL;
  addRTEPermissionInfo(&permissions, only);
#endif
#if PG_VERSION_NUM >= 180000
  ExecInitRangeTable(state, list_make1(only), permissions, bms_make_singleton(1));
#elif PG_VERSION_NUM >= 160000
  ExecInitRangeTable(state, list_make1(only), permissions);
#else
  ExecInitRangeTable(state, list_make1(only));
#endif
}

inline void InitPlanlessRecheck(EPQState* check, EState* state) {
#if PG_VERSION_NUM >= 160000
  EvalPlanQualInit(check, state, nullptr, NIL, -1, NIL);
#else
  EvalPlanQualInit(check, state, nullptr, NIL, -1);
#endif
}

inline ExprState**& CompiledChecks(ResultRelInfo* target) {
#if PG_VERSION_NUM >= 180000
  return target->ri_CheckConstraintExprs;
#else
  return target->ri_ConstraintExprs;
#endif
}

// A row holds null for them. `table` is the expression's first range table entry.
inline Node* ExpandVirtualColumns(Node* expression, [[maybe_unused]] Relation table) {
#if PG_VERSION_NUM >= 180000
  return expand_generated_columns_in_expr(expression, table, 1);
#else
  return expression;
#endif
}

// Over stored columns alone. Null, which holds, for a constraint that is NOT ENFORCED.
inline Expr* CheckExpression([[maybe_unused]] Relation table, const ConstrCheck& check) {
#if PG_VERSION_NUM >= 180000
  auto* stored = static_cast<Node*>(stringToNode(check.ccbin));
  return check.ccenforced ? reinterpret_cast<Expr*>(ExpandVirtualColumns(stored, table)) : nullptr;
#else
  return static_cast<Expr*>(stringToNode(check.ccbin));
#endif
}

inline bool HasVirtualColumns([[maybe_unused]] TupleDesc columns) {
#if PG_VERSION_NUM >= 180000
  return columns->constr != nullptr && columns->constr->has_generated_virtual;
#else
  return false;
#endif
}

inline bool HasUnvalidatedNotNull([[maybe_unused]] TupleDesc columns) {
#if PG_VERSION_NUM >= 180000
  for (int i = 0; i < columns->natts; ++i) {
    if (TupleDescCompactAttr(columns, i)->attnullability == ATTNULLABLE_INVALID) {
      return true;
    }
  }
#endif
  return false;
}

// What a statement does to one table: relid, requiredPerms and the column sets.
#if PG_VERSION_NUM >= 160000
using Permission = RTEPermissionInfo;
#else
using Permission = RangeTblEntry;
#endif

inline List* PermissionsOf(const PlannedStmt* statement) {
#if PG_VERSION_NUM >= 160000
  return statement->permInfos;
#else
  return statement->rtable;
#endif
}

// The same list from the arguments of ExecutorCheckPerms_hook.
#if PG_VERSION_NUM >= 160000
inline List* CheckedPermissions(List* /*range_table*/, List* permissions, bool /*raise*/) {
  return permissions;
}
#else
inline List* CheckedPermissions(List* range_table, bool /*raise*/) {
  return range_table;
}
#endif

}  // namespace pgquorum::compat
