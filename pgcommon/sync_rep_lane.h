// Waiting for the quorum at a WAL position that other processes may wait at too.
//
// PostgreSQL asserts that no two processes in its queue have the same position, which holds for
// those that wait for a record of their own. Records end, and standbys flush, at multiples of
// eight. So each of the seven positions below an end stands for that end, and a lock gives it to
// one process at a time.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
#include "miscadmin.h"
#include "storage/lock.h"
}

namespace pgquorum::pg {

// Calls `wait` with a position of this process's own that stands for `end`. In a transaction, whose
// abort releases the lock.
template <typename Wait>
void InSyncRepLane(XLogRecPtr end, Wait wait) {
  constexpr uint32 kSyncRepLanes = 0x70715352;  // "pqSR"
  const auto lane = static_cast<uint32>(1 + MyProcPid % (MAXIMUM_ALIGNOF - 1));
  const LOCKTAG tag = {InvalidOid, kSyncRepLanes, lane, 0, LOCKTAG_USERLOCK, DEFAULT_LOCKMETHOD};
  (void)LockAcquire(&tag, ExclusiveLock, false, false);
  wait(end - lane);
  LockRelease(&tag, ExclusiveLock, false);
}

}  // namespace pgquorum::pg
