// The only place that knows how PostgreSQL 15 to 18 differ. Everything else is written against the
// names below. The files compat_*.h hold the parts that few callers need.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/genam.h"
#include "access/transam.h"
#include "catalog/index.h"
#include "catalog/pg_database.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "parser/parse_node.h"
#include "postmaster/postmaster.h"
#include "replication/slot.h"
#include "replication/walsender_private.h"
#include "storage/proc.h"
#include "utils/acl.h"
#include "utils/backend_status.h"
#include "utils/guc.h"
#include "utils/guc_tables.h"
#include "utils/relcache.h"
#include "utils/wait_event.h"
#if PG_VERSION_NUM >= 160000
#include "utils/guc_hooks.h"
#endif
}

namespace pgquorum::compat {

// Number of this process's PGPROC, from 0.
inline int32_t MyProcNumber() {
#if PG_VERSION_NUM >= 170000
  return ::MyProcNumber;
#else
  return MyProc->pgprocno;
#endif
}

// PGPROCs of backends, workers and auxiliary processes (not those of prepared transactions).
inline uint32_t ProcessSlots() {
  return static_cast<uint32_t>(MaxBackends + NUM_AUXILIARY_PROCS);
}

// Whether other backends take the process for one in a transaction. Its end is told before the
// transaction's callbacks are called and its locks are released.
inline bool CountsAsInTransaction(uint32_t process) {
  const volatile PGPROC& proc = ProcGlobal->allProcs[process];
#if PG_VERSION_NUM >= 170000
  return proc.vxid.lxid != InvalidLocalTransactionId;
#else
  return proc.lxid != InvalidLocalTransactionId;
#endif
}

inline uint64_t VirtualTransactionNumber(const VirtualTransactionId& id) {
#if PG_VERSION_NUM >= 170000
  return static_cast<uint64_t>(id.procNumber) << 32 | id.localTransactionId;
#else
  return static_cast<uint64_t>(id.backendId) << 32 | id.localTransactionId;
#endif
}

// In just this mode.
inline bool HoldsLock(const LOCKTAG& tag, LOCKMODE mode) {
#if PG_VERSION_NUM >= 170000
  return LockHeldByMe(&tag, mode, false);
#else
  return LockHeldByMe(&tag, mode);
#endif
}

// Between transactions these are the session's advisory locks.
inline bool HoldsSharedLockTableEntry() {
  for (auto& partition : MyProc->myProcLocks) {
#if PG_VERSION_NUM >= 160000
    if (!dlist_is_empty(&partition)) {
#else
    if (!SHMQueueEmpty(&partition)) {
#endif
      return true;
    }
  }
  return false;
}

inline bool MayConnect(Oid database, Oid role) {
#if PG_VERSION_NUM >= 160000
  return object_aclcheck(DatabaseRelationId, database, role, ACL_CONNECT) == ACLCHECK_OK;
#else
  return pg_database_aclcheck(database, role, ACL_CONNECT) == ACLCHECK_OK;
#endif
}

// Of max_connections, those that any role may use.
inline int UnreservedConnections() {
#if PG_VERSION_NUM >= 160000
  return MaxConnections - SuperuserReservedConnections - ReservedConnections;
#else
  return MaxConnections - ReservedBackends;
#endif
}

// The columns of a table that stand in any of its indexes.
#if PG_VERSION_NUM >= 160000
inline constexpr IndexAttrBitmapKind kIndexedColumns = INDEX_ATTR_BITMAP_HOT_BLOCKING;
#else
inline constexpr IndexAttrBitmapKind kIndexedColumns = INDEX_ATTR_BITMAP_ALL;
#endif

// Rebuilds the index of a permanent table.
inline void Reindex(Oid index) {
  ReindexParams parameters = {};
#if PG_VERSION_NUM >= 170000
  reindex_index(nullptr, index, false, RELPERSISTENCE_PERMANENT, &parameters);
#else
  reindex_index(index, false, RELPERSISTENCE_PERMANENT, &parameters);
#endif
}

inline MinimalTuple FormMinimalTuple(TupleDesc columns, Datum* values, bool* nulls) {
#if PG_VERSION_NUM >= 180000
  return heap_form_minimal_tuple(columns, values, nulls, 0);
#else
  return heap_form_minimal_tuple(columns, values, nulls);
#endif
}

// A walker or mutator of trees, which PostgreSQL 15 declares without parameters.
template <typename Result, typename Tree>
auto Walker(Result (*function)(Tree*, void*)) {
#if PG_VERSION_NUM >= 160000
  return function;
#else
  return reinterpret_cast<Result (*)()>(reinterpret_cast<void (*)()>(function));
#endif
}

// The executor's look for a row that conflicts with the slot's in one of `arbiters`.
inline bool HasNoConflict(ResultRelInfo* target, TupleTableSlot* slot, EState* state,
                          ItemPointer conflict, List* arbiters) {
#if PG_VERSION_NUM >= 180000
  ItemPointerData none;
  ItemPointerSetInvalid(&none);
  return ExecCheckIndexConstraints(target, slot, state, conflict, &none, arbiters);
#else
  return ExecCheckIndexConstraints(target, slot, state, conflict, arbiters);
#endif
}

// Of a speculative insertion. False: an arbiter index has a conflicting row. If the target names no
// arbiters, all unique indexes are.
inline bool InsertArbiterEntries(ResultRelInfo* target, TupleTableSlot* slot, EState* state) {
  bool conflict = false;
  List* arbiters = target->ri_onConflictArbiterIndexes;
#if PG_VERSION_NUM >= 160000
  list_free(ExecInsertIndexTuples(target, slot, state, false, true, &conflict, arbiters, false));
#else
  list_free(ExecInsertIndexTuples(target, slot, state, false, true, &conflict, arbiters));
#endif
  return !conflict;
}

// Raises unless the user may insert into these columns of the statement's only table.
inline void RequireInsertPrivilege(ParseState* parse, ParseNamespaceItem* table,
                                   Bitmapset* columns) {
#if PG_VERSION_NUM >= 160000
  table->p_perminfo->requiredPerms = ACL_INSERT;
  table->p_perminfo->insertedCols = columns;
  ExecCheckPermissions(parse->p_rtable, parse->p_rteperminfos, true);
#else
  table->p_rte->requiredPerms = ACL_INSERT;
  table->p_rte->insertedCols = columns;
  ExecCheckRTPerms(parse->p_rtable, true);
#endif
}

// Where COPY FROM keeps the expression of the default that `map` has at `i`.
inline int CopyDefaultIndex([[maybe_unused]] const int* map, int i) {
#if PG_VERSION_NUM >= 160000
  return map[i];
#else
  return i;
#endif
}

inline Latch* CheckpointerLatch() {
#if PG_VERSION_NUM >= 180000
  return ProcGlobal->checkpointerProc == INVALID_PROC_NUMBER
             ? nullptr
             : &GetPGProcByNumber(ProcGlobal->checkpointerProc)->procLatch;
#else
  return ProcGlobal->checkpointerLatch;
#endif
}

// The server's record of a setting, which lives as long as the process; null: there is none.
inline const config_generic* FindSetting(const char* name) {
#if PG_VERSION_NUM >= 160000
  return find_option(name, false, true, ERROR);
#else
  for (int i = 0; i < GetNumConfigOptions(); ++i) {
    if (strcmp(get_guc_variables()[i]->name, name) == 0) {
      return get_guc_variables()[i];
    }
  }
  return nullptr;
#endif
}

// Whether committing backends wait for standbys: set by the checkpointer from
// synchronous_standby_names. The field had another name before 15.13; build for a current minor.
inline bool SyncStandbysDefined() {
  return (WalSndCtl->sync_standbys_status & SYNC_STANDBY_DEFINED) != 0;
}

// The table entry of a string setting of the server, or null. For the check hook of a core setting.
inline config_string* FindStringSetting(const char* name) {
#if PG_VERSION_NUM >= 160000
  config_generic* found = find_option(name, false, true, DEBUG1);
  return found != nullptr && found->vartype == PGC_STRING ? reinterpret_cast<config_string*>(found)
                                                          : nullptr;
#else
  config_generic** settings = get_guc_variables();
  for (int i = 0; i < GetNumConfigOptions(); ++i) {
    if (strcmp(settings[i]->name, name) == 0 && settings[i]->vartype == PGC_STRING) {
      return reinterpret_cast<config_string*>(settings[i]);
    }
  }
  return nullptr;
#endif
}

// Frees the extra data that a check hook has returned.
inline void FreeSettingExtra(void* extra) {
#if PG_VERSION_NUM >= 160000
  guc_free(extra);
#else
  free(extra);
#endif
}

// In a check hook: replaces the proposed text by a copy of `text`, unless memory is short.
inline void ReplaceSettingText(char** value, const char* text) {
#if PG_VERSION_NUM >= 160000
  if (char* copy = guc_strdup(LOG, text)) {
    guc_free(*value);
    *value = copy;
  }
#else
  if (char* copy = strdup(text)) {
    free(*value);
    *value = copy;
  }
#endif
}

// The server's records of all settings. Valid until the memory context is reset or a setting is
// defined.
inline config_generic** AllSettings(int* count) {
#if PG_VERSION_NUM >= 160000
  return get_guc_variables(count);
#else
  *count = GetNumConfigOptions();
  return get_guc_variables();
#endif
}

inline LocalTransactionId MyLocalTransactionId() {
#if PG_VERSION_NUM >= 170000
  return MyProc->vxid.lxid;
#else
  return MyProc->lxid;
#endif
}

inline bool AmBackgroundWorker() {
#if PG_VERSION_NUM >= 170000
  return AmBackgroundWorkerProcess();
#else
  return IsBackgroundWorker;
#endif
}

inline auto& TransactionVariables() {
#if PG_VERSION_NUM >= 170000
  return *TransamVariables;
#else
  return *ShmemVariableCache;
#endif
}

// From 1 to pgstat_fetch_stat_numbackends().
inline LocalPgBackendStatus* BackendStatusAt(int index) {
#if PG_VERSION_NUM >= 160000
  return pgstat_get_local_beentry_by_index(index);
#else
  return pgstat_fetch_stat_local_beentry(index);
#endif
}

inline bool OwnsRelation(Oid object) {
#if PG_VERSION_NUM >= 160000
  return object_ownercheck(RelationRelationId, object, GetUserId());
#else
  return pg_class_ownercheck(object, GetUserId());
#endif
}

inline bool OwnsType(Oid object) {
#if PG_VERSION_NUM >= 160000
  return object_ownercheck(TypeRelationId, object, GetUserId());
#else
  return pg_type_ownercheck(object, GetUserId());
#endif
}

inline bool OwnsSchema(Oid object) {
#if PG_VERSION_NUM >= 160000
  return object_ownercheck(NamespaceRelationId, object, GetUserId());
#else
  return pg_namespace_ownercheck(object, GetUserId());
#endif
}

// Not a deferrable one.
inline Oid PrimaryKeyIndex(Relation table) {
#if PG_VERSION_NUM >= 180000
  return RelationGetPrimaryKeyIndex(table, false);
#else
  return RelationGetPrimaryKeyIndex(table);
#endif
}

inline IndexScanDesc BeginIndexScan(Relation table, Relation index, SnapshotData* snapshot,
                                    int keys) {
#if PG_VERSION_NUM >= 180000
  return index_beginscan(table, index, snapshot, nullptr, keys, 0);
#else
  return index_beginscan(table, index, snapshot, keys, 0);
#endif
}

#if PG_VERSION_NUM >= 170000
inline constexpr uint32 kBufferPinWaitClass = PG_WAIT_BUFFERPIN;
#else
inline constexpr uint32 kBufferPinWaitClass = PG_WAIT_BUFFER_PIN;
#endif

inline WaitEventSet* CreateSessionWaitSet(int events) {
#if PG_VERSION_NUM >= 170000
  return CreateWaitEventSet(nullptr, events);
#else
  return CreateWaitEventSet(TopMemoryContext, events);
#endif
}

// For workers and links, whatever the server, the database or the role says.
inline void DisableTransactionTimeout() {
#if PG_VERSION_NUM >= 170000
  SetConfigOption("transaction_timeout", "0", PGC_USERSET, PGC_S_OVERRIDE);
#endif
}

// For a switch that older servers lack, where they behave as if it were on.
inline bool IsSwitchedOff(const char* setting) {
  const char* value = GetConfigOption(setting, true, false);
  return value != nullptr && strcmp(value, "off") == 0;
}

// As many replication origins as slots, unless the user has set their number.
inline void DefaultOriginsToSlots() {
#if PG_VERSION_NUM >= 180000
  const char* origins = psprintf("%d", Max(max_replication_slots, 10));
  SetConfigOption("max_active_replication_origins", origins, PGC_POSTMASTER, PGC_S_DYNAMIC_DEFAULT);
#endif
}

}  // namespace pgquorum::compat
