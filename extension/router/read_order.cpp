#include "extension/router/read_order.h"

#include "pgcommon/router_memory.h"

extern "C" {
#include "access/transam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/wait_event.h"
}

#include <algorithm>

#include "extension/router/session_report.h"
#include "pgcommon/shmem.h"

namespace pgquorum::router::server {
namespace {

// Longer would cost more than a second attempt.
constexpr uint64_t kReplayWaitNs = 10'000'000;

bool IsCommittingBefore(XLogRecPtr lsn) {
  return std::ranges::any_of(shmem::RouterSlots(), [lsn](const shared::RouterSlot& slot) {
    const uint64_t from = slot.commit_from;
    return from != 0 && from < lsn;
  });
}

}  // namespace

SeenCommits VisibleCommits() {
  SeenCommits seen{{}, RecoveryInProgress()};
  if (seen.on_standby) {
    // A commit is visible before its replay has ended.
    seen.position.lsn = GetCurrentReplayRecPtr(&seen.position.timeline);
    return seen;
  }
  const shared::RouterMemory& memory = shmem::RouterMemory();
  const uint64_t unflushed =
      memory.async_commits != 0 ? GetXLogInsertRecPtr() : memory.async_commit_end.load();
  seen.position.lsn = std::max(GetFlushRecPtr(&seen.position.timeline), unflushed);
  return seen;
}

bool AwaitKnownCommits(const ClientSwitch& client) {
  const bool standby = RecoveryInProgress();
  const auto lacks_commits = [&] {
    return standby ? CurrentPosition() < client.min_position
                   : client.seen_on_standby.timeline == GetWALInsertionTimeLine() &&
                         IsCommittingBefore(client.seen_on_standby.lsn);
  };
  uint64_t start_ns = 0;
  for (long pause_us = 50; lacks_commits(); pause_us = std::min(2 * pause_us, 2000L)) {
    start_ns = start_ns != 0 ? start_ns : shmem::BootTimeNs();
    const uint64_t waited_ns = shmem::BootTimeNs() - start_ns;
    if (!standby && StatementTimeout > 0 &&
        waited_ns / 1'000'000 > static_cast<uint64_t>(StatementTimeout)) {
      QueryCancelPending = true;
      InterruptPending = true;
    }
    if (QueryCancelPending || (standby && waited_ns > kReplayWaitNs)) {
      return false;
    }
    pgstat_report_wait_start(PG_WAIT_EXTENSION);
    pg_usleep(pause_us);  // lint: allow(sleep) nothing sets a latch, and a millisecond is too long
    pgstat_report_wait_end();
    Pause(0);
  }
  return true;
}

// A read that begins later has no older snapshot than this one.
uint32_t HorizonOfReaders() {
  static SnapshotData snapshot = {};
  TransactionId oldest = GetSnapshotData(&snapshot)->xmin;
  MyProc->xmin = InvalidTransactionId;
  for (const uint32_t process : shmem::RouterSessions(shared::RouterSession::kPooled)) {
    oldest = TransactionIdOlder(oldest, GetPGProcByNumber(process)->xmin);
  }
  return oldest;
}

// As a WAL sender does for hot_standby_feedback.
void HoldHorizon(uint32_t xid) {
  LWLockAcquire(ProcArrayLock, LW_EXCLUSIVE);
  MyProc->statusFlags |= PROC_AFFECTS_ALL_HORIZONS;
  ProcGlobal->statusFlags[MyProc->pgxactoff] = MyProc->statusFlags;
  MyProc->xmin = TransactionIdIsNormal(xid) ? xid : InvalidTransactionId;
  LWLockRelease(ProcArrayLock);
}

}  // namespace pgquorum::router::server
