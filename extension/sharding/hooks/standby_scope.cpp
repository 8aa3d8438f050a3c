#include "extension/sharding/hooks/standby_scope.h"

extern "C" {
#include "access/xlog.h"
#include "catalog/pg_inherits.h"
#include "executor/executor.h"
#include "utils/fmgrtab.h"
#include "utils/lsyscache.h"
}

#include "extension/member/access_mode.h"
#include "extension/sharding/hooks/rule_actions.h"
#include "extension/sharding/hooks/snapshots.h"
#include "pgcommon/guard.h"
#include "pgcommon/sharding_standby.h"
#include "extension/hooks/interfaces.h"

namespace pgquorum::sharding {
namespace {

struct StandbyScope {
  bool distributed = false;
  bool ordinary = false;
  bool caught_error = false;
};
StandbyScope g_scope;
bool g_used_advisory_lock = false;  // it may last for the session, and excludes nobody elsewhere

// The groups' rows are the latest, and this server's are not.
void RefuseMixedStorage() {
  if (g_scope.distributed && g_scope.ordinary) {
    RaiseOutOfScope("use distributed and ordinary tables in one transaction");
  }
}

// What the triggers of a view write is checked in its turn.
bool WritesOnlyAtGroups(const PlannedStmt* plan) {
  for (int i = 0; i < list_length(plan->rtable); ++i) {
    const RangeTblEntry* entry = list_nth_node(RangeTblEntry, plan->rtable, i);
    if (entry->rtekind != RTE_RELATION || entry->rellockmode == AccessShareLock) {
      continue;
    }
    const List* tables = entry->relkind == RELKIND_PARTITIONED_TABLE
                             ? find_all_inheritors(entry->relid, AccessShareLock, nullptr)
                             : list_make1_oid(entry->relid);
    for (int k = 0; k < list_length(tables); ++k) {
      const Oid table = list_nth_oid(tables, k);
      if (table < FirstNormalObjectId || StorageOf(table) == Storage::kOrdinary) {
        return false;
      }
    }
  }
  return true;
}

// PostgreSQL's executor needs a transaction id unless the node "Distributed Upsert" is below.
void RefuseLocalConflictHandling(void* plan) {
  const auto* modify = static_cast<const ModifyTable*>(plan);
  if (plan != nullptr && IsA(plan, ModifyTable) && modify->onConflictAction != ONCONFLICT_NONE &&
      !IsA(outerPlan(plan), CustomScan)) {
    RaiseOutOfScope("run this ON CONFLICT");
  }
}

void StartInScope(hooks::StartQuery next, QueryDesc* query, int flags) {
  if ((flags & EXEC_FLAG_EXPLAIN_ONLY) != 0 || !CoordinatesOnStandby()) {
    return StartCoveringEarlyReads(next, query, flags);
  }
  const PlannedStmt* plan = query->plannedstmt;
  g_scope.distributed = g_scope.distributed || Uses(plan, Storage::kDistributed);
  g_scope.ordinary = g_scope.ordinary || Uses(plan, Storage::kOrdinary);
  RefuseMixedStorage();
  if (!member::UserMayWrite() || !WritesOnlyAtGroups(plan)) {
    return StartCoveringRules(next, query, flags);  // PostgreSQL refuses a write
  }
  RefuseLocalConflictHandling(plan->planTree);
  for (int i = 0; i < list_length(plan->subplans); ++i) {
    RefuseLocalConflictHandling(list_nth(plan->subplans, i));
  }
  const bool before = std::exchange(XactReadOnly, false);
  pg::Finally([&] { StartCoveringRules(next, query, flags); }, [&] { XactReadOnly = before; });
}

}  // namespace

void SetStandbyHandlers(hooks::Handlers& handlers) {
  handlers.start_query = StartInScope;
  handlers.writes_on_standby = CoordinatesOnStandby;
}

bool CoordinatesOnStandby() {
  return TransactionStartedDuringRecovery() && IsTransactionState() && StandbysCoordinate();
}

void RaiseOutOfScope(const char* action) {
  hooks::g_router.redirect_to_primary();
  ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED), errmsg("cannot %s on a standby", action),
                  errhint("Connect to the coordinator's primary.")));
  pg_unreachable();
}

void EnterStandbyScope() {
  if (!StandbysCoordinate()) {
    RaiseOutOfScope("use distributed tables");
  }
  if (IsolationUsesXactSnapshot()) {
    RaiseOutOfScope("use distributed tables above READ COMMITTED");
  }
  if (g_used_advisory_lock) {
    RaiseOutOfScope("use distributed tables and advisory locks in one session");
  }
  g_scope.distributed = true;
  RefuseMixedStorage();
}

void CheckStandbyCopy(const Node* statement) {
  if (CoordinatesOnStandby() && CopiesOrdinaryTable(statement)) {
    g_scope.ordinary = true;
    RefuseMixedStorage();
  }
}

// Only a group can tell that the cached values are outdated.
void CheckStandbyDraw() {
  if (!g_scope.distributed) {
    RaiseOutOfScope("call nextval() without a distributed table");
  }
}

// The error may have been one that only a standby raises.
void CheckStandbyCommit() {
  if (g_scope.caught_error && TransactionStartedDuringRecovery()) {
    RaiseOutOfScope("commit after a function has caught an error");
  }
}

void NoteAdvisoryLock(Oid function) {
  if (function <= fmgr_last_builtin_oid && CoordinatesOnStandby()) {
    const uint16 index = fmgr_builtin_oid_index[function];
    g_used_advisory_lock |= index != InvalidOidBuiltinMapping &&
                            strstr(fmgr_builtins[index].funcName, "advisory") != nullptr &&
                            strstr(fmgr_builtins[index].funcName, "unlock") == nullptr;
  }
}

void AssumeOrdinaryTablesUsed() {
  g_scope.ordinary = true;
}

void NoteHeldAdvisoryLocks() {
  const LockData* locks =
      IsNormalProcessingMode() && CoordinatesOnStandby() ? GetLockStatusData() : nullptr;
  for (int i = 0; locks != nullptr && i < locks->nelements; ++i) {
    g_used_advisory_lock |= locks->locks[i].pid == MyProcPid &&
                            locks->locks[i].locktag.locktag_type == LOCKTAG_ADVISORY;
  }
}

void NoteAbortedSubtransaction() {
  g_scope.caught_error |= error_context_stack != nullptr;
}

void LeaveStandbyScope() {
  g_scope = {};
}

}  // namespace pgquorum::sharding
