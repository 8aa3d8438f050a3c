// The part of compat.h about running queries and changing rows.
#pragma once

#include "pgcommon/compat.h"

extern "C" {
#include "access/tableam.h"
#include "catalog/pg_namespace.h"
#include "commands/trigger.h"
#include "parser/parse_relation.h"
#include "pgstat.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::compat {

inline void RunToEnd(QueryDesc* query) {
#if PG_VERSION_NUM >= 180000
  ExecutorRun(query, ForwardScanDirection, 0);
#else
  ExecutorRun(query, ForwardScanDirection, 0, true);
#endif
}

inline WaitEventSet* CreateSessionWaitSet(int events) {
#if PG_VERSION_NUM >= 170000
  return CreateWaitEventSet(nullptr, events);
#else
  return CreateWaitEventSet(TopMemoryContext, events);
#endif
}

// Which indexes a new row version needs entries in; zero for none.
#if PG_VERSION_NUM >= 160000
using UpdatedIndexes = TU_UpdateIndexes;
#else
using UpdatedIndexes = bool;
#endif

inline void InsertIndexEntries(ResultRelInfo* target, TupleTableSlot* slot, EState* state,
                               [[maybe_unused]] UpdatedIndexes updated = {}) {
#if PG_VERSION_NUM >= 160000
  ExecInsertIndexTuples(target, slot, state, false, false, nullptr, NIL, updated == TU_Summarizing);
#else
  ExecInsertIndexTuples(target, slot, state, false, false, nullptr, NIL);
#endif
}

// These three keep the indexes and queue the AFTER triggers.
inline void AfterInsert(ResultRelInfo* target, TupleTableSlot* slot, EState* state) {
  InsertIndexEntries(target, slot, state);
  ExecARInsertTriggers(state, target, slot, NIL, nullptr);
}

inline TM_Result DeleteRow(ResultRelInfo* target, ItemPointer tid, EState* state, CommandId command,
                           Snapshot crosscheck, TM_FailureData* failure) {
  const TM_Result result = table_tuple_delete(
      target->ri_RelationDesc, tid, command, GetActiveSnapshot(), crosscheck, true, failure, false);
  if (result == TM_Ok) {
    ExecARDeleteTriggers(state, target, tid, nullptr, nullptr, false);
  }
  return result;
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

// Appends a copy of an entry of `from` to the range table of `to`, with its permission checks.
inline RangeTblEntry* CopyRangeEntry([[maybe_unused]] const Query* from, RangeTblEntry* entry,
                                     Query* to) {
  auto* copy = static_cast<RangeTblEntry*>(copyObjectImpl(entry));
#if PG_VERSION_NUM >= 160000
  if (entry->perminfoindex != 0) {
    to->rteperminfos = lappend(to->rteperminfos, copyObjectImpl(PermissionsOf(from, entry)));
    copy->perminfoindex = static_cast<Index>(list_length(to->rteperminfos));
  }
#endif
  to->rtable = lappend(to->rtable, copy);
  return copy;
}

inline void ClearRangeTable(Query* query) {
  query->rtable = NIL;
#if PG_VERSION_NUM >= 160000
  query->rteperminfos = NIL;
#endif
}

}  // namespace pgquorum::compat
