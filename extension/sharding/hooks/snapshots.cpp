#include "extension/sharding/hooks/snapshots.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "utils/builtins.h"
#include "tcop/pquery.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
}

#include <utility>

#include "extension/hooks/builtin_table.h"
#include "extension/sharding/hooks/handlers.h"
#include "extension/sharding/hooks/rule_actions.h"
#include "extension/sharding/hooks/trigger_calls.h"
#include "extension/sharding/stable_functions.h"
#include "pgcommon/guard.h"
#include "pgcommon/sharding_snapshot.h"
#include "pgcommon/sharding_standby.h"

namespace pgquorum::sharding {
namespace {

bool g_saw_first_snapshot = false;
const QueryDesc* g_starting_query = nullptr;  // the outermost one with its snapshot

bool CoverUtilitySnapshot(pg::UtilityCall& /*call*/) {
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
    if (const ModuleHooks* module = CoordinatorModule()) {
      module->import_snapshot(strVal(&linitial_node(A_Const, set->args)->val));
    }
  }
  return false;
}

Datum ExportAtShardGroups(PGFunction next, FunctionCallInfo fcinfo) {
  const ModuleHooks* module = TransactionStartedDuringRecovery() ? nullptr : CoordinatorModule();
  return module != nullptr ? module->export_snapshot(next, fcinfo) : next(fcinfo);
}

// Of a type, an operator or an index. It may run while a request to a group is half written.
bool IsSupportFunction(const FormData_pg_proc& function) {
  const Oid first = function.pronargs > 0 ? function.proargtypes.values[0] : InvalidOid;
  return function.prolang == ClanguageId &&
         (first == CSTRINGOID || first == INTERNALOID || function.prorettype == CSTRINGOID ||
          (function.prorettype == BYTEAOID && function.pronargs == 1));
}

bool IsUsersStableFunction(Oid function) {
  HeapTuple row = function < FirstNormalObjectId
                      ? nullptr
                      : SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
  if (row == nullptr) {
    return false;
  }
  const bool stable =
      MayQueryAsStable(row) && !IsSupportFunction(*reinterpret_cast<Form_pg_proc>(GETSTRUCT(row)));
  ReleaseSysCache(row);
  return stable;
}

bool MayShareActiveSnapshot() {
  return !IsolationUsesXactSnapshot() && ActiveSnapshotSet() && IsUnread(GetActiveSnapshot());
}

// After one of its functions has run. Another one may not have been prepared yet.
bool MayReadGroupsLater(const PlannedStmt* plan) {
  for (int i = 1; i < list_length(plan->invalItems); ++i) {
    if (list_nth_node(PlanInvalItem, plan->invalItems, i)->hashValue !=
        linitial_node(PlanInvalItem, plan->invalItems)->hashValue) {
      return true;
    }
  }
  return Uses(plan, Storage::kDistributed);
}

}  // namespace

// PL/pgSQL prepares a simple expression once, and then evaluates it with many snapshots. None
// returns a set, so such functions can still be inlined.
bool WatchesStableFunction(Oid function) {
  const ModuleHooks* module =
      IsUsersStableFunction(function) && !get_func_retset(function) ? CoordinatorModule() : nullptr;
  return module != nullptr && module->may_read_groups(function);
}

void CoverFunction(Oid function) {
  if ((IsQueryingBuiltin(function) || IsUsersStableFunction(function)) &&
      MayShareActiveSnapshot()) {
    if (const ModuleHooks* module = CoordinatorModule()) {
      module->before_stable_function(function);
    }
  }
}

void StartCoveringEarlyReads(hooks::StartQuery next, QueryDesc* query, int flags) {
  const QueryDesc* outer = g_starting_query;
  const ModuleHooks* module = FindBridge()->module;
  if (module != nullptr && outer != nullptr && outer->estate != nullptr &&
      outer->snapshot == query->snapshot && query->plannedstmt->relationOids != NIL &&
      MayShareActiveSnapshot() && MayReadGroupsLater(outer->plannedstmt)) {
    MemoryContext caller = MemoryContextSwitchTo(outer->estate->es_query_cxt);
    module->before_stable_function(InvalidOid);
    MemoryContextSwitchTo(caller);
  }
  // The list has the users' functions that a plan calls.
  if (query->plannedstmt->invalItems == NIL ||
      (outer != nullptr && outer->snapshot == query->snapshot)) {
    return StartCoveringRules(next, query, flags);
  }
  g_starting_query = query;
  pg::Finally([&] { StartCoveringRules(next, query, flags); },
              [outer] { g_starting_query = outer; });
}

void CoverStableTriggers(EState* executor) {
  MemoryContext caller = MemoryContextSwitchTo(executor->es_query_cxt);
  const List* targets = executor->es_opened_result_relations;
  for (int i = 0; i < list_length(targets) && MayShareActiveSnapshot(); ++i) {
    const List* functions = TriggerCalls(*static_cast<ResultRelInfo*>(list_nth(targets, i)));
    for (int k = 0; k < list_length(functions); ++k) {
      CoverFunction(list_nth_oid(functions, k));
    }
  }
  MemoryContextSwitchTo(caller);
}

void CoverFirstSnapshot(Snapshot snapshot, EState* executor) {
  if (XactIsoLevel != XACT_REPEATABLE_READ || !FirstSnapshotSet ||
      std::exchange(g_saw_first_snapshot, true) || !IsUnread(snapshot) ||
      TransactionStartedDuringRecovery()) {
    return;
  }
  if (const ModuleHooks* module = CoordinatorModule()) {
    module->first_snapshot(snapshot, executor);
  }
}

void NoteSnapshotRead(const QueryDesc* query) {
  if (query->plannedstmt->relationOids != NIL) {
    NoteIfUnread(query->snapshot, kReadAlready);
  }
}

void AssumeSnapshotsRead() {
  g_saw_first_snapshot = FirstSnapshotSet;
  if (ActiveSnapshotSet() && (IsolationUsesXactSnapshot() || ActivePortal != nullptr)) {
    NoteIfUnread(GetActiveSnapshot(), kReadAlready);
  }
}

void ForgetFirstSnapshot() {
  g_saw_first_snapshot = false;
}

void AddSnapshotHandlers(hooks::Handlers& handlers) {
  hooks::AroundBuiltin<hooks::Layer::kSharding, F_PG_EXPORT_SNAPSHOT, ExportAtShardGroups>();
  handlers.take_utility = ImportAtShardGroups;
  handlers.before_utility = CoverUtilitySnapshot;
}

}  // namespace pgquorum::sharding
