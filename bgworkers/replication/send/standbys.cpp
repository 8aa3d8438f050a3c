#include "bgworkers/replication/send/standbys.h"

extern "C" {
#include "access/xlog.h"
#include "miscadmin.h"
#include "replication/syncrep.h"
#include "replication/walsender_private.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
#include "utils/wait_event.h"
}

#include "pgcommon/quorum_flush.h"
#include "pgcommon/stopwatch.h"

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

bool AwaitSurvival(XLogRecPtr end) {
  constexpr int kSurvivalTimeoutMs = 2'000;
  constexpr long kSurvivalPollMs = 1;
  const Stopwatch waited = Stopwatch::Started();
  // Not SurvivingEnd(): a session reloads no configuration while it commits.
  while (pg::QuorumFlushLsn(end) < end) {
    if (ProcDiePending != 0 || waited.HasRun(kSurvivalTimeoutMs) ||
        WaitLatch(nullptr, WL_TIMEOUT | WL_POSTMASTER_DEATH, kSurvivalPollMs, PG_WAIT_EXTENSION) !=
            WL_TIMEOUT) {
      return false;
    }
  }
  return true;
}

}  // namespace pgquorum::replication::server

PGQUORUM_FUNCTION(pgquorum_commits_survive) {
  PG_RETURN_BOOL(!RecoveryInProgress() &&
                 pgquorum::replication::server::AwaitSurvival(GetFlushRecPtr(nullptr)));
}
