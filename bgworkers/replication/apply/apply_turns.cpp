#include "bgworkers/replication/apply/apply_turns.h"

#include "bgworkers/replication/apply/apply_state.h"

extern "C" {
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/origin.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/wait_event.h"
}

#include "pgcommon/compat_replication.h"

namespace pgquorum::replication::server {

namespace {

constexpr long kFirstLookMs = 2;
constexpr long kLastLookMs = 32;
constexpr uint64_t kNothing = UINT64_MAX;
constexpr uint32_t kWaitClass = 0xFF000000;

Turns* g_turns = nullptr;
Turns::Place* g_place = nullptr;
bool g_has_position = false;

bool WaitsForThis(int32_t pid) {
  Datum blocking = DirectFunctionCall1(pg_blocking_pids, Int32GetDatum(pid));
  ArrayType* array = DatumGetArrayTypeP(blocking);
  auto* pids = reinterpret_cast<int32_t*>(ARR_DATA_PTR(array));
  int count = ArrayGetNItems(ARR_NDIM(array), ARR_DIMS(array));
  bool found = false;
  for (int i = 0; i < count; ++i) {
    found = found || pids[i] == MyProcPid;
  }
  pfree(array);
  return found;
}

// The server finds circles of locks. Waiting for a turn is no lock, so it does not see those that
// go through here; but each of them has somebody who waits for a lock of this process.
bool KeepsSomebodyWaiting() {
  for (uint32_t i = 0; i < ProcGlobal->allProcCount; ++i) {
    const PGPROC& process = ProcGlobal->allProcs[i];
    int32_t pid = process.pid;
    if (pid != 0 && (process.wait_event_info & kWaitClass) == PG_WAIT_LOCK && WaitsForThis(pid)) {
      return true;
    }
  }
  return false;
}

}  // namespace

void InitializeTurns(Turns* turns) {
  memset(turns, 0, sizeof(*turns));
  for (pg_atomic_uint64* number : {&turns->committed, &turns->local_end, &turns->transactions,
                                   &turns->rows, &turns->conflicts, &turns->repeats}) {
    pg_atomic_init_u64(number, 0);
  }
  for (Turns::Place& place : turns->of) {
    pg_atomic_init_u64(&place.awaits, kNothing);
  }
  SpinLockInit(&turns->lock);
}

void EnterTurns(Turns* turns, int place) {
  g_turns = turns;
  g_place = &turns->of[place];
  g_place->process = MyProc;
}

uint64_t NewestCommitted() {
  return pg_atomic_read_u64(&g_turns->committed);
}

void AwaitCommitOf(uint64_t number, bool holds) {
  long look_ms = kFirstLookMs;
  while (true) {
    pg_atomic_write_u64(&g_place->awaits, number);
    pg_memory_barrier();  // whoever commits it now sees that somebody waits
    if (NewestCommitted() >= number) {
      break;
    }
    int woken = WaitLatch(MyLatch, WL_LATCH_SET | WL_EXIT_ON_PM_DEATH | (holds ? WL_TIMEOUT : 0),
                          look_ms, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
    CHECK_FOR_INTERRUPTS();
    if ((woken & WL_TIMEOUT) != 0) {
      look_ms = Min(look_ms * 2, kLastLookMs);
      if (KeepsSomebodyWaiting()) {
        ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                        errmsg("releasing a lock until earlier transactions have committed")));
      }
    }
  }
  pg_atomic_write_u64(&g_place->awaits, kNothing);
}

void WakeAtCommitOf(uint64_t number) {
  pg_atomic_write_u64(&g_place->awaits, number);
  pg_memory_barrier();
  if (NewestCommitted() >= number) {
    SetLatch(MyLatch);
  }
}

void HoldPosition() {
  if (!g_has_position) {
    compat::SetUpSessionOrigin(g->origin);
    g_has_position = true;
  }
}

void LeavePosition() {
  if (g_has_position) {
    replorigin_session_reset();
    g_has_position = false;
  }
}

// Appliers of a worker that has ended may still be there when the next one has begun.
void TakeTurn(uint64_t number, XLogRecPtr end) {
  AwaitCommitOf(number - 1, true);
  HoldPosition();
  if (replorigin_session_get_progress(false) >= end) {
    ereport(FATAL, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("another process has applied this transaction of site %u", g->site)));
  }
}

void PassTurn(uint64_t number, XLogRecPtr local_end) {
  LeavePosition();
  if (local_end != 0) {
    pg_atomic_write_u64(&g_turns->local_end, local_end);
  }
  pg_write_barrier();
  pg_atomic_write_u64(&g_turns->committed, number);
  pg_memory_barrier();
  for (Turns::Place& place : g_turns->of) {
    if (place.process != nullptr && pg_atomic_read_u64(&place.awaits) <= number) {
      SetLatch(&place.process->procLatch);
    }
  }
}

void ShareActivity() {
  Activity& own = g->activity;
  pg_atomic_fetch_add_u64(&g_turns->transactions, own.transactions);
  pg_atomic_fetch_add_u64(&g_turns->rows, own.rows);
  pg_atomic_fetch_add_u64(&g_turns->conflicts, own.conflicts);
  pg_atomic_fetch_add_u64(&g_turns->repeats, own.repeats);
  own.transactions = own.rows = own.conflicts = own.repeats = 0;
}

void CollectActivity() {
  auto take = [](pg_atomic_uint64& number) {
    return static_cast<int64_t>(pg_atomic_exchange_u64(&number, 0));
  };
  g->activity.transactions += take(g_turns->transactions);
  g->activity.rows += take(g_turns->rows);
  g->activity.conflicts += take(g_turns->conflicts);
  g->activity.repeats += take(g_turns->repeats);
}

void NoteTrouble(const char* text) {
  SpinLockAcquire(&g_turns->lock);
  strlcpy(g_turns->trouble, text, kTroubleBytes);
  SpinLockRelease(&g_turns->lock);
}

bool ReadTrouble(char* text) {
  SpinLockAcquire(&g_turns->lock);
  memcpy(text, g_turns->trouble, kTroubleBytes);
  SpinLockRelease(&g_turns->lock);
  return text[0] != '\0';
}

}  // namespace pgquorum::replication::server
