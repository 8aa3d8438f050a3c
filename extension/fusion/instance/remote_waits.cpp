#include "extension/fusion/instance/remote_waits.h"

#include "extension/fusion/instance/lock_table.h"

extern "C" {
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/array.h"
#include "utils/fmgrprotos.h"
#include "utils/memutils.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

namespace pgquorum::fusion::server {
namespace {

Result<TxWord> TopLevelOf(Engine& engine, TxWord word) {
  for (;;) {
    Result<TxWord> parent = engine.transactions.ParentOf(word);
    if (!parent.ok() || parent.value().none()) {
      return parent.ok() ? Result<TxWord>(word) : parent;
    }
    word = parent.value();
  }
}

// Waits for at most a slice, or the next wake-up behind it.
Result<bool> HasEnded(Engine& engine, TxWord word, bool wait) {
  Result<Outcome> outcome = Outcome();
  const uint64_t until = ServerWaits().NowUs() + kLockWaitSliceUs;
  const Status waited = Client().AwaitOutcome([&] {
    outcome = engine.transactions.Lookup(word);
    return !wait || !outcome.ok() || outcome.value().state != TxState::kActive ||
           Client().IsDeadlockVictim() || ServerWaits().NowUs() > until;
  });
  if (!waited.ok() || !outcome.ok()) {
    return waited.ok() ? outcome.status() : waited;
  }
  return outcome.value().state != TxState::kActive;
}

}  // namespace

Status CheckLockTimeout(uint64_t since_us) {
  return LockTimeout > 0 &&
                 (ServerWaits().NowUs() - since_us) / 1000 >= static_cast<uint64_t>(LockTimeout)
             ? Status::Error("55P03", "canceling statement due to lock timeout")
                   .WithDetail("The statement waited for another fusion instance.")
             : Status::Ok();
}

void CheckLockWait(uint64_t since_us) {
  CHECK_FOR_INTERRUPTS();
  pg::Boundary([since_us] { return CheckLockTimeout(since_us); });
}

void PauseInWait(uint64_t since_us) {
  constexpr uint64_t kLongestMs = 50;
  const uint64_t quarter_ms = (ServerWaits().NowUs() - since_us) / 4000;
  WaitLatch(nullptr, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH,
            static_cast<long>(std::clamp<uint64_t>(quarter_ms, 1, kLongestMs)), PG_WAIT_EXTENSION);
}

void ShowTransaction(TxWord word) {
  if (IsInstance()) {
    Client().slot().transaction.store(word.bits());
  }
}

std::vector<LocalWait> LocalWaits() {
  std::vector<LocalWait> waits;
  MemoryContext scratch =
      AllocSetContextCreate(CurrentMemoryContext, "waits", ALLOCSET_DEFAULT_SIZES);
  MemoryContext caller = MemoryContextSwitchTo(scratch);
  for (int waiter = 0; waiter < MaxBackends; ++waiter) {
    PGPROC& process = ProcGlobal->allProcs[waiter];
    const uint64_t since = pg_atomic_read_u64(&process.waitStart);
    if (since == 0 || process.waitLock == nullptr) {
      continue;
    }
    ArrayType* blockers = nullptr;
    (void)pg::Try([&] {
      blockers =
          DatumGetArrayTypeP(DirectFunctionCall1(pg_blocking_pids, Int32GetDatum(process.pid)));
    });
    const int count =
        blockers != nullptr ? ArrayGetNItems(ARR_NDIM(blockers), ARR_DIMS(blockers)) : 0;
    for (int i = 0; i < count; ++i) {
      const PGPROC* holder = BackendPidGetProc(reinterpret_cast<int32*>(ARR_DATA_PTR(blockers))[i]);
      if (const auto cause = holder != nullptr ? CauseOfWait(process, *holder) : std::nullopt) {
        waits.push_back({static_cast<uint32_t>(waiter),
                         static_cast<uint32_t>(holder - ProcGlobal->allProcs),
                         since,
                         {},
                         *cause});
      }
    }
  }
  MemoryContextSwitchTo(caller);
  MemoryContextDelete(scratch);
  return waits;
}

void BeginRowWait(Engine& engine, TxWord word) {
  if (IsInstance()) {
    Client().BeginRowWait(pg::Boundary([&] { return TopLevelOf(engine, word); }));
  }
}

void EndRowWait() {
  if (IsInstance()) {
    Client().EndRowWait();
  }
}

bool AwaitRemoteEnd(Engine& engine, TxWord word, bool wait) {
  const uint64_t since = ServerWaits().NowUs();
  while (!pg::Boundary([&] { return HasEnded(engine, word, wait); })) {
    if (!wait) {
      return false;
    }
    CheckLockWait(since);
    if (Client().IsDeadlockVictim()) {
      pgstat_report_deadlock();
      ereport(ERROR, (errcode(ERRCODE_T_R_DEADLOCK_DETECTED), errmsg("deadlock detected"),
                      errdetail("The transaction waits for one of fusion instance %d that in turn "
                                "waits for it.",
                                word.instance().value())));
    }
  }
  return true;
}

void AwaitRemoteSnapshots(Scn scn) {
  if (!IsInstance()) {
    return;
  }
  const uint64_t since = ServerWaits().NowUs();
  while (Client().Horizon() < scn.value()) {
    CheckLockWait(since);
    Event& progress = Member().service.progress;
    ServerWaits().Sleep(progress.count, progress.count.load());
  }
}

}  // namespace pgquorum::fusion::server
