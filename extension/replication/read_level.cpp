#include "extension/replication/read_level.h"

extern "C" {
#include "access/xact.h"
#include "catalog/namespace.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/portal.h"
#include "utils/snapmgr.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/compat_executor.h"
#include "pgcommon/guc.h"
#include "extension/replication/replicated_ddl.h"
#include "pgcommon/ask.h"
#include "pgcommon/site_progress.h"

namespace pgquorum::hooks::read_level {

namespace {

LocalTransactionId g_reached = InvalidLocalTransactionId;  // the transaction that has waited

// Keys of other tables are looked up as they are here, whatever the session reads.
bool IsToBeReached() {
  return guc::read_level != guc::read_level_local && compat::MyLocalTransactionId() != g_reached &&
         !compat::AmBackgroundWorker() && !InNoForceRLSOperation();
}

bool ReadsReplicated(const PlannedStmt* statement) {
  ListCell* cell = nullptr;
  foreach (cell, compat::PermissionsOf(statement)) {
    const auto* entry = static_cast<const compat::Permission*>(lfirst(cell));
    if ((entry->requiredPerms & ACL_SELECT) != 0 && replicated_ddl::IsReplicated(entry->relid)) {
      return true;
    }
  }
  return false;
}

// EXECUTE keeps its snapshot while it runs what was prepared, and reads nothing with it.
bool IsHeldByCommand(Snapshot snapshot) {
  Portal command = GetPortalByName("");
  return PortalIsValid(command) && command->holdSnapshot == snapshot;
}

// Functions that are not volatile read with the snapshot of the statement that calls them, which is
// under way.
void RefuseShared(const QueryDesc* query) {
  if (query->snapshot->regd_count > (IsHeldByCommand(query->snapshot) ? 2U : 1U)) {
    ereport(ERROR, (errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
                    errmsg("at this read level, the first read of a replicated table cannot be in "
                           "a non-volatile function"),
                    errhint("Call system.begin_read() before it, or declare it VOLATILE.")));
  }
}

void TakeNewSnapshot(QueryDesc* query) {
  Snapshot old = query->snapshot;
  // Not so of a cursor: it is declared with the snapshot of its statement, and read with its own.
  bool is_active = GetActiveSnapshot() == old && old->active_count == 1;
  UnregisterSnapshot(old);
  if (is_active) {
    PopActiveSnapshot();
    PushActiveSnapshot(GetTransactionSnapshot());
    query->snapshot = RegisterSnapshot(GetActiveSnapshot());
  } else {
    query->snapshot = RegisterSnapshot(GetTransactionSnapshot());
  }
}

}  // namespace

void BeforeQuery(QueryDesc* query) {
  if (!IsToBeReached() || !ReadsReplicated(query->plannedstmt)) {
    return;
  }
  RefuseShared(query);
  // The next transaction waits by itself, wherever a router sends it.
  const bool has_awaited = replication::ProgressOfSession().has_awaited;
  pg::AskAsSuperuser("SELECT system.begin_read()");
  replication::ProgressOfSession().has_awaited = has_awaited;
  TakeNewSnapshot(query);
  g_reached = compat::MyLocalTransactionId();
}

void BeforeCopy(const CopyStmt* statement) {
  if (statement->is_from || statement->relation == nullptr || !IsToBeReached()) {
    return;
  }
  Oid table = RangeVarGetRelid(statement->relation, NoLock, true);
  if (OidIsValid(table) && replicated_ddl::IsReplicated(table)) {
    ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                    errmsg("COPY of replicated table \"%s\" cannot wait for other sites",
                           statement->relation->relname),
                    errhint("Use COPY (TABLE %s) TO, or SET pgquorum.read_level = local.",
                            quote_identifier(statement->relation->relname))));
  }
}

}  // namespace pgquorum::hooks::read_level
