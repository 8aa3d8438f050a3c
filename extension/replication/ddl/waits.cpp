#include "extension/replication/ddl/waits.h"

#include "pgcommon/pg.h"

extern "C" {
#include "access/transam.h"
#include "access/xlog.h"
#include "catalog/namespace.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "storage/latch.h"
#include "storage/lock.h"
#include "storage/lwlock.h"
#include "storage/shmem.h"
#include "utils/array.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/wait_event.h"
}

#include "bgworkers/replication/send/output_plugin.h"
#include "bgworkers/replication/send/peer_positions.h"
#include "pgcommon/attach.h"
#include "pgcommon/compat_replication.h"
#include "pgcommon/guard.h"
#include "pgcommon/stopwatch.h"

#include <algorithm>
#include <chrono>

namespace pgquorum::replication::server {

namespace {

constexpr long kPollMs = 5;
constexpr int kMaxPauseMs = 5'000;

// One for the server: a second database's pause ends the first, whose schema change tries again.
// It ends by itself, so nothing has to clean up after an error or a lost connection.
struct Pause {
  pg_atomic_uint64 until_ms;
  pg_atomic_uint32 database;
};

Pause& SharedPause() {
  static Pause* pause = nullptr;
  if (pause == nullptr) {
    pause =
        shmem::AttachOrCreate<Pause>("pgquorum writer pause", sizeof(Pause), [](Pause& created) {
          pg_atomic_init_u64(&created.until_ms, 0);
          pg_atomic_init_u32(&created.database, InvalidOid);
        });
  }
  return *pause;
}

uint64_t NowMs() {
  auto now = std::chrono::steady_clock::now().time_since_epoch();
  return static_cast<uint64_t>(std::chrono::duration_cast<std::chrono::milliseconds>(now).count());
}

// A prepared transaction holds its locks without a backend.
bool IsLockedByPrepared(Oid table) {
  LockData* locks = GetLockStatusData();
  bool prepared = false;
  for (int i = 0; i < locks->nelements; ++i) {
    const LOCKTAG& tag = locks->locks[i].locktag;
    prepared = prepared || (locks->locks[i].pid == 0 && tag.locktag_type == LOCKTAG_RELATION &&
                            tag.locktag_field1 == MyDatabaseId && tag.locktag_field2 == table);
  }
  pfree(locks->locks);
  pfree(locks);
  return prepared;
}

// Grows before the writes of a transaction become visible, and so before its locks are released.
uint64_t CompletedTransactions() {
  LWLockAcquire(ProcArrayLock, LW_SHARED);
  const uint64_t count = compat::TransactionVariables().xactCompletionCount;
  LWLockRelease(ProcArrayLock);
  return count;
}

bool HaveApplied(ArrayType* sites, XLogRecPtr position) {
  PeerPosition peers[kMaxPeers];
  PeerPosition* end = peers + PeerPositions(peers);
  const auto* ids = reinterpret_cast<const int32*>(ARR_DATA_PTR(sites));
  return std::all_of(ids, ids + ArrayGetNItems(ARR_NDIM(sites), ARR_DIMS(sites)), [&](int32 id) {
    return std::any_of(peers, end, [&](const PeerPosition& peer) {
      return peer.site == id && peer.applied >= position;
    });
  });
}

bool PassBarrier(ArrayType* sites, int timeout_ms) {
  const XLogRecPtr barrier = compat::LogMessage(kBarrierPrefix, "", 0, false);
  XLogFlush(barrier);
  AwaitPeersAt(barrier);
  WakeDecoder();
  const Stopwatch waited = Stopwatch::Started();
  pg::Finally(
      [&] {
        while (!HaveApplied(sites, barrier) && !waited.HasRun(timeout_ms)) {
          WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
                    std::max(waited.LeftOf(timeout_ms), int64_t{1}), PG_WAIT_EXTENSION);
          ResetLatch(MyLatch);
          CHECK_FOR_INTERRUPTS();
        }
      },
      [] { AwaitPeersAt(InvalidXLogRecPtr); });
  return HaveApplied(sites, barrier);
}

}  // namespace

void AwaitEndOfPause() {
  Pause& pause = SharedPause();
  while (pg_atomic_read_u32(&pause.database) == MyDatabaseId &&
         NowMs() < pg_atomic_read_u64(&pause.until_ms) && !ProcDiePending && !QueryCancelPending) {
    int woken = WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_POSTMASTER_DEATH, kPollMs,
                          PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    if ((woken & WL_POSTMASTER_DEATH) != 0) {
      return;
    }
  }
}

void AwaitSchemaChange() {
  // Every branch of a schema change has written this table.
  Oid history = get_relname_relid("ddl_history", get_namespace_oid("pgquorum_internal", false));
  while (IsLockedByPrepared(history)) {
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kPollMs, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
  }
  AcceptInvalidationMessages();
}

}  // namespace pgquorum::replication::server

// pgquorum_internal.pause_writers(milliseconds integer); 0 ends the pause.
PGQUORUM_FUNCTION(pgquorum_pause_writers) {
  using namespace pgquorum::replication::server;
  int length = Min(PG_GETARG_INT32(0), kMaxPauseMs);
  Pause& pause = SharedPause();
  pg_atomic_write_u64(&pause.until_ms, NowMs() + static_cast<uint64_t>(Max(length, 0)));
  pg_atomic_write_u32(&pause.database, length > 0 ? MyDatabaseId : InvalidOid);
  PG_RETURN_VOID();
}

// pgquorum_internal.pass_barrier(sites integer[], milliseconds integer): whether these sites have
// applied what can be seen here. They are the same for all calls of a transaction, so a barrier
// that has passed holds until another transaction ends.
PGQUORUM_FUNCTION(pgquorum_pass_barrier) {
  using namespace pgquorum::replication::server;
  static LocalTransactionId passed_in = InvalidLocalTransactionId;
  static uint64_t passed_at = 0;
  const uint64_t completed = CompletedTransactions();
  if (passed_in != pgquorum::compat::MyLocalTransactionId() || passed_at != completed) {
    if (!PassBarrier(PG_GETARG_ARRAYTYPE_P(0), PG_GETARG_INT32(1))) {
      PG_RETURN_BOOL(false);
    }
    passed_in = pgquorum::compat::MyLocalTransactionId();
    passed_at = completed;
  }
  PG_RETURN_BOOL(true);
}
