// How far a primary's synchronous standbys have its WAL.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "replication/syncrep.h"
#include "storage/lwlock.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::pg {

// The part of the WAL up to `flushed` that as many standbys have on disk as a commit waits for.
inline XLogRecPtr QuorumFlushLsn(XLogRecPtr flushed) {
  LWLockAcquire(SyncRepLock, LW_SHARED);
  const XLogRecPtr confirmed =
      compat::SyncStandbysDefined() ? Min(flushed, WalSndCtl->lsn[SYNC_REP_WAIT_FLUSH]) : flushed;
  LWLockRelease(SyncRepLock);
  return confirmed;
}

}  // namespace pgquorum::pg
