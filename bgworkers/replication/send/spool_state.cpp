#include "bgworkers/replication/send/spool_state.h"

#include "pgcommon/memory_policy.h"
#include "pgcommon/stopwatch.h"
#include "pgcommon/capabilities.h"

extern "C" {
#include "access/htup_details.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "port/atomics.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
#include "storage/shmem.h"
#include "utils/pg_lsn.h"
#include "utils/wait_event.h"
}

namespace pgquorum::replication::server {

namespace {

// Of pgquorum.replication_databases. One that finds no place has no view and no delay.
constexpr int kMaxDatabases = 32;

struct Shared {
  struct {
    pg_atomic_uint64 decoded;
    pg_atomic_uint64 bytes;
    pg_atomic_uint64 quorum_writes[2];  // missed, applied in time
    pg_atomic_uint32 database;          // 0: free
    pg_atomic_uint32 write_delay_ms;
    pg_atomic_uint32 clock_is_ahead;
  } of[kMaxDatabases];
};
static_assert(sizeof(Shared) <= kSpoolStateBytes);

Shared* Attach() {
  static Shared* shared = nullptr;
  if (shared != nullptr) {
    return shared;
  }
  bool found = false;
  LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
  shared = static_cast<Shared*>(ShmemInitStruct("pgquorum replication", sizeof(Shared), &found));
  for (auto& place : shared->of) {
    if (!found) {
      pg_atomic_init_u64(&place.decoded, 0);
      pg_atomic_init_u64(&place.bytes, 0);
      pg_atomic_init_u64(&place.quorum_writes[0], 0);
      pg_atomic_init_u64(&place.quorum_writes[1], 0);
      pg_atomic_init_u32(&place.database, 0);
      pg_atomic_init_u32(&place.write_delay_ms, 0);
      pg_atomic_init_u32(&place.clock_is_ahead, 0);
    }
  }
  LWLockRelease(AddinShmemInitLock);
  return shared;
}

// Of this database; kMaxDatabases: none.
int PlaceIn(Shared* shared, bool take) {
  static int own = kMaxDatabases;
  for (int i = 0; own == kMaxDatabases && i < kMaxDatabases; ++i) {
    uint32_t free = 0;
    if (pg_atomic_read_u32(&shared->of[i].database) == MyDatabaseId ||
        (take && pg_atomic_compare_exchange_u32(&shared->of[i].database, &free, MyDatabaseId))) {
      own = i;
    }
  }
  return own;
}

}  // namespace

void PublishSpoolState(const SpoolState& state) {
  Shared* shared = Attach();
  int place = PlaceIn(shared, true);
  if (place < kMaxDatabases) {
    pg_atomic_write_u64(&shared->of[place].decoded, state.decoded);
    pg_atomic_write_u64(&shared->of[place].bytes, state.bytes);
    pg_atomic_write_u32(&shared->of[place].write_delay_ms, state.write_delay_ms);
  }
}

SpoolState ReadSpoolState() {
  Shared* shared = Attach();
  int place = PlaceIn(shared, false);
  if (place == kMaxDatabases) {
    return {};
  }
  return {pg_atomic_read_u64(&shared->of[place].decoded),
          pg_atomic_read_u64(&shared->of[place].bytes),
          pg_atomic_read_u32(&shared->of[place].write_delay_ms)};
}

void PublishClockIsAhead(bool ahead) {
  Shared* shared = Attach();
  int place = PlaceIn(shared, true);
  if (place < kMaxDatabases) {
    pg_atomic_write_u32(&shared->of[place].clock_is_ahead, ahead ? 1 : 0);
  }
}

void RefuseIfClockIsAhead() {
  Shared* shared = Attach();
  int place = PlaceIn(shared, false);
  if (place < kMaxDatabases && pg_atomic_read_u32(&shared->of[place].clock_is_ahead) != 0) {
    ereport(
        ERROR,
        (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
         errmsg("the clock of this site is too far ahead of most other sites' clocks"),
         errdetail("They would reject its writes because of pgquorum.replication_clock_limit."),
         errhint("Correct the system clock. system.replication_peers shows the clock offsets.")));
  }
}

void CountQuorumWrite(bool applied) {
  Shared* shared = Attach();
  int place = PlaceIn(shared, true);
  if (place < kMaxDatabases) {
    pg_atomic_fetch_add_u64(&shared->of[place].quorum_writes[applied ? 1 : 0], 1);
  }
}

void DelayWriter() {
  uint32_t ms = ReadSpoolState().write_delay_ms;
  if (ms == 0) {
    return;
  }
  Stopwatch waited = Stopwatch::Started();
  for (long left = ms; left > 0 && !ProcDiePending && !QueryCancelPending;
       left = waited.LeftOf(ms)) {
    int woken = WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_POSTMASTER_DEATH, left,
                          PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    if ((woken & WL_POSTMASTER_DEATH) != 0) {
      return;
    }
  }
  QueryCancelPending = false;
}

}  // namespace pgquorum::replication::server

// Commits since the server's start that other sites had in time, or not.
PGQUORUM_FUNCTION(pgquorum_quorum_writes) {
  using namespace pgquorum::replication::server;
  Shared* shared = Attach();
  int place = PlaceIn(shared, false);
  bool applied = PG_GETARG_BOOL(0);
  PG_RETURN_INT64(place == kMaxDatabases ? 0
                                         : static_cast<int64_t>(pg_atomic_read_u64(
                                               &shared->of[place].quorum_writes[applied ? 1 : 0])));
}

// Position up to which changes can be sent, bytes in the spool, delay of writers in ms.
PGQUORUM_STATUS_FUNCTION(pgquorum_spool_state) {
  using namespace pgquorum::replication::server;
  SpoolState state = ReadSpoolState();
  TupleDesc descriptor = nullptr;
  if (get_call_result_type(fcinfo, nullptr, &descriptor) != TYPEFUNC_COMPOSITE) {
    elog(ERROR, "return type must be a row type");
  }
  Datum values[] = {LSNGetDatum(state.decoded), Int64GetDatum(static_cast<int64_t>(state.bytes)),
                    Int32GetDatum(static_cast<int32_t>(state.write_delay_ms))};
  bool nulls[] = {state.decoded == 0, state.decoded == 0, state.decoded == 0};
  PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(BlessTupleDesc(descriptor), values, nulls)));
}
