#include "extension/sharding/preload/snapshots.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/syscache.h"
}

#include <utility>

#include "extension/hooks/builtin_table.h"
#include "extension/sharding/preload/handlers.h"
#include "extension/sharding/preload/standby_scope.h"
#include "pgcommon/sharding_snapshot.h"

namespace pgquorum::hooks {
namespace {

bool g_saw_first_snapshot = false;

bool CoverUtilitySnapshot(UtilityCall& /*call*/) {
  if (ActiveSnapshotSet()) {
    CoverFirstSnapshot(GetActiveSnapshot(), nullptr);
  }
  return false;
}

// PostgreSQL or the router carries the statement out afterwards, or refuses it.
bool ImportAtShardGroups(Node* statement) {
  const auto* set = reinterpret_cast<const VariableSetStmt*>(statement);
  if (IsA(statement, VariableSetStmt) && set->kind == VAR_SET_MULTI &&
      strcmp(set->name, "TRANSACTION SNAPSHOT") == 0 && IsolationUsesXactSnapshot() &&
      !FirstSnapshotSet && !IsSubTransaction()) {
    g_saw_first_snapshot = true;
    if (const sharding::ModuleHooks* module = CoordinatorModule()) {
      module->import_snapshot(strVal(&linitial_node(A_Const, set->args)->val));
    }
  }
  return false;
}

Datum ExportAtShardGroups(PGFunction next, FunctionCallInfo fcinfo) {
  const sharding::ModuleHooks* module =
      TransactionStartedDuringRecovery() ? nullptr : CoordinatorModule();
  return module != nullptr ? module->export_snapshot(next, fcinfo) : next(fcinfo);
}

// InvalidOid unless it is a user's STABLE function with a text.
Oid LanguageIfStable(Oid function) {
  HeapTuple row = function < FirstNormalObjectId
                      ? nullptr
                      : SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
  if (row == nullptr) {
    return InvalidOid;
  }
  const auto* form = reinterpret_cast<Form_pg_proc>(GETSTRUCT(row));
  const Oid language = form->provolatile == PROVOLATILE_STABLE ? form->prolang : InvalidOid;
  ReleaseSysCache(row);
  return language == ClanguageId || language == INTERNALlanguageId ? InvalidOid : language;
}

void CoverFunction(Oid function) {
  if (function >= FirstNormalObjectId && !IsolationUsesXactSnapshot() && ActiveSnapshotSet() &&
      sharding::IsUnread(GetActiveSnapshot()) && OidIsValid(LanguageIfStable(function))) {
    if (const sharding::ModuleHooks* module = CoordinatorModule()) {
      module->before_stable_function(function);
    }
  }
}

// PL/pgSQL prepares a simple expression once, and then evaluates it with many snapshots. A watched
// SQL function would not be inlined.
bool WatchesStableFunction(Oid function) {
  const Oid language = LanguageIfStable(function);
  const sharding::ModuleHooks* module =
      OidIsValid(language) && language != SQLlanguageId ? CoordinatorModule() : nullptr;
  return module != nullptr && module->may_read_groups(function);
}

}  // namespace

void CoverFirstSnapshot(Snapshot snapshot, EState* executor) {
  if (XactIsoLevel != XACT_REPEATABLE_READ || !FirstSnapshotSet ||
      std::exchange(g_saw_first_snapshot, true) || !sharding::IsUnread(snapshot) ||
      TransactionStartedDuringRecovery()) {
    return;
  }
  if (const sharding::ModuleHooks* module = CoordinatorModule()) {
    module->first_snapshot(snapshot, executor);
  }
}

void NoteSnapshotRead(const QueryDesc* query) {
  if (query->plannedstmt->relationOids != NIL) {
    sharding::NoteIfUnread(query->snapshot, sharding::kReadAlready);
  }
}

void ForgetFirstSnapshot() {
  g_saw_first_snapshot = false;
}

void AddSnapshotHandlers(Handlers& handlers) {
  AroundBuiltin<F_PG_EXPORT_SNAPSHOT, ExportAtShardGroups>();
  handlers.take_utility = ImportAtShardGroups;
  handlers.before_utility = CoverUtilitySnapshot;
  static const auto earlier = handlers.access_object;
  handlers.access_object = [](ObjectAccessType access, Oid catalog, Oid object, int part) {
    if (earlier != nullptr) {
      earlier(access, catalog, object, part);
    }
    if (access == OAT_FUNCTION_EXECUTE) {
      sharding::NoteAdvisoryLock(object);
      CoverFunction(object);
    }
  };
  handlers.watches_function = WatchesStableFunction;
  handlers.before_function = [](FmgrInfo* function) { CoverFunction(function->fn_oid); };
}

}  // namespace pgquorum::hooks
