#include "extension/fusion/table/table_am.h"

#include "extension/fusion/standby/standby_writes.h"

#include "extension/fusion/engine/transaction.h"

extern "C" {
#include "access/table.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "tcop/utility.h"
#include "utils/lsyscache.h"
}

#include "extension/fusion/standby/standby_plans.h"
#include "extension/hooks/events.h"
#include "pgcommon/compat.h"
#include "extension/hooks/interfaces.h"

namespace pgquorum::fusion::server {
namespace {

bool g_refused = false;

void RequireFusion(Oid relation, LOCKMODE mode) {
  ListCell* cell = nullptr;
  foreach (cell, has_subclass(relation) ? find_all_inheritors(relation, mode, nullptr)
                                        : list_make1_oid(relation)) {
    Relation rel = table_open(lfirst_oid(cell), NoLock);
    const char kind = rel->rd_rel->relkind;
    // What the triggers of a view write is checked in its turn.
    if (kind != RELKIND_PARTITIONED_TABLE && kind != RELKIND_VIEW && !IsFusionTable(rel)) {
      RaiseNeedsPrimary(
          psprintf("change or lock rows of ordinary table \"%s\"", RelationGetRelationName(rel)));
    }
    table_close(rel, NoLock);
  }
}

}  // namespace

void RaiseNeedsPrimary(const char* action) {
  hooks::g_router.redirect_to_primary();
  g_refused = true;
  ereport(ERROR, (errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
                  errmsg("cannot %s on a standby instance", action), errhint("%s", PrimaryHint())));
  pg_unreachable();
}

bool WritesOnStandby() {
  return IsInstance() && IsTransactionState() && TransactionStartedDuringRecovery() &&
         Member().roster.standbys_join.load();
}

bool MayRunOnStandby(const PlannedStmt* plan) {
  bool writes = false;
  ListCell* cell = nullptr;
  foreach (cell, UserMayWrite() ? plan->rtable : NIL) {
    const auto* entry = lfirst_node(RangeTblEntry, cell);
    if (entry->rtekind == RTE_RELATION && entry->rellockmode != AccessShareLock) {
      RequireFusion(entry->relid, entry->rellockmode);
      writes = true;
    }
  }
  return writes;
}

bool MayRunUtilityOnStandby(Node* statement) {
  if (!UserMayWrite() || IsA(statement, AlterSystemStmt)) {
    return false;
  }
  if (IsA(statement, CopyStmt) && castNode(CopyStmt, statement)->is_from) {
    RequireFusion(
        RangeVarGetRelid(castNode(CopyStmt, statement)->relation, RowExclusiveLock, false),
        RowExclusiveLock);
    return true;
  }
  if (GetCommandLogLevel(statement) == LOGSTMT_DDL || IsA(statement, TruncateStmt) ||
      IsA(statement, VacuumStmt) || IsA(statement, ReindexStmt) || IsA(statement, ListenStmt)) {
    RaiseNeedsPrimary(psprintf("execute %s", CreateCommandName(statement)));
  }
  return false;
}

void RefusePartialCommit() {
  if (g_refused && HasChanges()) {
    ereport(ERROR,
            (errcode(ERRCODE_READ_ONLY_SQL_TRANSACTION),
             errmsg("cannot commit a transaction of which a standby instance has refused a part"),
             errhint("%s", PrimaryHint())));
  }
}

void EndStandbyTransaction() {
  g_refused = false;
}

}  // namespace pgquorum::fusion::server
