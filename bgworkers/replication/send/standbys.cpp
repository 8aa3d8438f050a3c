#include "bgworkers/replication/send/standbys.h"

extern "C" {
#include "access/xlog.h"
#include "replication/syncrep.h"
#include "replication/walsender_private.h"
#include "storage/lwlock.h"
}

namespace pgquorum::replication::server {

XLogRecPtr SurvivingEnd() {
  XLogRecPtr end = GetFlushRecPtr(nullptr);
  if (SyncRepStandbyNames == nullptr || SyncRepStandbyNames[0] == '\0') {
    return end;
  }
  LWLockAcquire(SyncRepLock, LW_SHARED);
  end = Min(end, WalSndCtl->lsn[SYNC_REP_WAIT_FLUSH]);
  LWLockRelease(SyncRepLock);
  return end;
}

}  // namespace pgquorum::replication::server
