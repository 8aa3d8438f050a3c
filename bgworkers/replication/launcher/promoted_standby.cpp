#include "bgworkers/replication/launcher/promoted_standby.h"

#include <cstdlib>

#include "pgcommon/pg.h"

extern "C" {
#include "access/twophase.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "replication/slot.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
}

#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/spi_work.h"
#include "bgworkers/replication/send/spool_place.h"

namespace pgquorum::replication::server {

namespace {

struct Mark {
  int site;  // that this database is to be; 0: there is no mark
  NameData slot;
};

Mark FindMark() {
  char prefix[NAMEDATALEN];
  auto length =
      static_cast<Size>(snprintf(prefix, sizeof(prefix), "pgquorum_becomes_%u_", MyDatabaseId));
  Mark mark = {};
  LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
  for (int i = 0; i < max_replication_slots; ++i) {
    const ReplicationSlot& slot = ReplicationSlotCtl->replication_slots[i];
    if (slot.in_use && strncmp(NameStr(slot.data.name), prefix, length) == 0) {
      mark = {atoi(NameStr(slot.data.name) + length), slot.data.name};
    }
  }
  LWLockRelease(ReplicationSlotControlLock);
  return mark;
}

void RaiseMarked(const Mark& mark) {
  ereport(
      ERROR,
      (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
       errmsg("this server was promoted to become site %d, and is not that site yet", mark.site),
       errdetail("That takes a moment, unless site %d has been removed from the group.", mark.site),
       errhint("If the site was removed, discard this server. To use it in place of its former "
               "primary, which must be gone, drop replication slot \"%s\".",
               NameStr(mark.slot))));
}

// They are the other site's: what it commits of them comes as its changes.
void RollBackInherited() {
  while (true) {
    char name[GIDSIZE];
    BeginWork();
    SPI_execute(
        "SELECT gid FROM pg_catalog.pg_prepared_xacts"
        " WHERE database = pg_catalog.current_database()",
        true, 1);
    bool found = SPI_processed > 0;
    if (found) {
      strlcpy(name, SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1), sizeof(name));
    }
    EndWork();
    if (!found) {
      return;
    }
    StartTransactionCommand();
    FinishPreparedTransaction(name, false);
    CommitTransactionCommand();
  }
}

}  // namespace

void TakeOwnIdentity() {
  const Mark mark = FindMark();
  if (mark.site == 0) {
    return;
  }
  if (!IsTrue(psprintf("%d = ANY (pgquorum_internal.all_sites())", mark.site))) {
    RaiseMarked(mark);
  }
  if (IsTrue(psprintf("site_id <> %d FROM pgquorum_internal.replication_group", mark.site))) {
    RollBackInherited();
    RemoveSpools();  // as they were when the copy was taken
    BeginWork();
    SPI_execute(psprintf("SELECT pgquorum_internal.become_site(%d)", mark.site), false, 0);
    EndWork();
  }
  XLogFlush(XactLastCommitEnd);
  ReplicationSlotDrop(NameStr(mark.slot), false);
  ereport(LOG, (errmsg("pgquorum: this server was a standby, and is now site %d", mark.site)));
}

void RequireOwnIdentity() {
  static bool has_it = false;  // only standbys are marked, and no process becomes part of one
  if (has_it || RecoveryInProgress()) {
    return;
  }
  const Mark mark = FindMark();
  if (mark.site != 0 && mark.site != FactsOfGroup().own_site) {
    RaiseMarked(mark);
  }
  has_it = mark.site == 0;
}

}  // namespace pgquorum::replication::server

PGQUORUM_FUNCTION(pgquorum_require_own_identity) {
  pgquorum::replication::server::RequireOwnIdentity();
  PG_RETURN_VOID();
}
