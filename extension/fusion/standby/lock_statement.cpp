#include "cachefusion/service/catalog_protocol.h"
#include "extension/fusion/engine/engine.h"

#include "extension/fusion/standby/lock_statement.h"

#include "extension/fusion/instance/lock_table.h"
#include "extension/fusion/instance/locked_relations.h"
#include "extension/fusion/instance/table_locks.h"
#include "extension/fusion/standby/standby_writes.h"

extern "C" {
#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
}

#include "pgcommon/compat_locks.h"

namespace pgquorum::fusion::server {
namespace {

// One that has locked the table already must not get behind those that wait for it.
void QueueAtInstance(Oid table, const LockStmt* statement) {
  const LOCKTAG queue = TableQueueTag(table);
  const LOCKMODE held = HeldMode(table, AccessExclusiveLock);
  if (held > RowExclusiveLock ||
      (held != NoLock && LockAcquire(&queue, held, false, true) == LOCKACQUIRE_NOT_AVAIL)) {
    return;
  }
  if (LockAcquire(&queue, statement->mode, false, statement->nowait) == LOCKACQUIRE_NOT_AVAIL) {
    RaiseLockNotAvailable(table);
  }
}

void LockFromStandby(Oid table, const LockStmt* statement) {
  // An ordinary table lags here, so its lock would not make it current.
  if (!NeedsFence(table) && get_rel_relkind(table) != '\0') {
    RaiseNeedsPrimary(psprintf("lock \"%s\", which is not a fusion table, above ROW EXCLUSIVE mode",
                               get_rel_name(table)));
  }
  QueueAtInstance(table, statement);
  Use();
  CatalogProtocol(Client()).BeginChange();  // holds joiners back, if this instance is promoted
  const Reached reached =
      LockAtInstances(table, statement->mode, !statement->nowait, AtHome::kLock);
  if (reached.lacked_worker) {
    ereport(ERROR, (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
                    errmsg("another fusion instance has no free worker to hold the lock"),
                    errhint("Raise max_worker_processes.")));
  }
  if (!reached.all) {
    RaiseNeedsPrimary("execute LOCK TABLE");
  }
  AcceptInvalidationMessages();
}

}  // namespace

void LockOnStandby(const LockStmt* statement) {
  ListCell* cell = nullptr;
  foreach (cell, statement->relations) {
    const RangeVar* name = lfirst_node(RangeVar, cell);
    Oid table = InvalidOid;
    // After a wait, the name may be that of another table.
    for (Oid named = InvalidOid; (named = RangeVarGetRelid(name, NoLock, false)) != table;
         table = named) {
      if (!compat::MayLockTable(named)) {
        aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_TABLE, name->relname);
      }
      LockFromStandby(named, statement);
    }
    const List* family = name->inh ? find_all_inheritors(table, NoLock, nullptr) : NIL;
    for (int i = 1; i < list_length(family); ++i) {
      LockFromStandby(list_nth_oid(family, i), statement);
    }
  }
}

}  // namespace pgquorum::fusion::server
