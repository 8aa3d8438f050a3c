#include "extension/sharding/shard/barrier.h"

#include "extension/sharding/coordinator.h"
#include "extension/sharding/shard/server.h"
#include "pgcommon/sharding_barrier.h"
#include "sharding/barrier.h"
#include "sharding/common_snapshot.h"

extern "C" {
#include "storage/condition_variable.h"
#include "storage/ipc.h"
#include "utils/timestamp.h"
#include "utils/wait_event.h"
}

#include <algorithm>
#include <chrono>
#include <optional>

namespace pgquorum::sharding {
namespace {

using Closure = CommitBarrier::Closure;

constexpr int kRestorePointHoldMs = 10'000;

struct SharedBarrier {
  slock_t mutex = {};
  ConditionVariable opened = {};
  ConditionVariable drained = {};
  CommitBarrier state{static_cast<Closure>(GetCurrentTimestamp())};
};

struct CommitWatch {
  Closure closure = 0;
  uint64 mark = 0;
  uint64 completed = 0;
};

bool g_served_transaction = false;
std::optional<Closure> g_entered;
CommitWatch g_watch;

SharedBarrier& Barrier() {
  static SharedBarrier* barrier = nullptr;
  if (barrier == nullptr) {
    barrier = shmem::AttachOrCreate<SharedBarrier>("pgquorum commit barrier", sizeof(SharedBarrier),
                                                   [](SharedBarrier& made) {
                                                     SpinLockInit(&made.mutex);
                                                     ConditionVariableInit(&made.opened);
                                                     ConditionVariableInit(&made.drained);
                                                   });
    on_shmem_exit([](int, Datum) { LeaveBarrier(); }, 0);
  }
  return *barrier;
}

template <typename Method, typename... Arguments>
auto AtBarrier(Method method, Arguments... arguments) {
  struct Unlock {
    SharedBarrier& barrier;
    ~Unlock() { SpinLockRelease(&barrier.mutex); }
  };
  SharedBarrier& barrier = Barrier();
  SpinLockAcquire(&barrier.mutex);
  const Unlock unlock = {barrier};
  return (barrier.state.*method)(arguments...);
}

int64_t SteadyMs() {
  return std::chrono::steady_clock::now().time_since_epoch() / std::chrono::milliseconds(1);
}

int64_t TimeLeft(Closure closure) {
  return closure == 0 ? 0 : AtBarrier(&CommitBarrier::TimeLeft, closure, SteadyMs());
}

// Until the admitted commits have ended, or the closure has, or `most_ms` are over.
bool Drain(Closure closure, int most_ms) {
  const Stopwatch waited = Stopwatch::Started();
  while (AtBarrier(&CommitBarrier::Mark) == 0 && TimeLeft(closure) > 0 && !waited.HasRun(most_ms)) {
    ConditionVariableTimedSleep(&Barrier().drained, 10, PG_WAIT_EXTENSION);
  }
  ConditionVariableCancelSleep();
  return AtBarrier(&CommitBarrier::Mark) != 0;
}

void OpenBarrier(Closure closure) {
  if (closure != 0) {
    AtBarrier(&CommitBarrier::Open, closure);
    ConditionVariableBroadcast(&Barrier().opened);
  }
}

}  // namespace

void NoteServedTransaction() {
  g_served_transaction = true;
}

void EnterBarrier() {
  if (!g_served_transaction || !TransactionIdIsValid(GetTopTransactionIdIfAny())) {
    return;
  }
  OpenBarrier(std::exchange(g_watch, {}).closure);
  const Closure closure = AtBarrier(&CommitBarrier::Enter, SteadyMs());
  g_entered = closure;
  if (closure == 0) {
    return;
  }
  ++SharedBarrierCounters().waits;
  const auto began = std::chrono::steady_clock::now();
  while (const int64_t left_ms = TimeLeft(closure)) {
    ConditionVariableTimedSleep(&Barrier().opened, left_ms, PG_WAIT_EXTENSION);
  }
  ConditionVariableCancelSleep();
  SharedBarrierCounters().waited_us +=
      (std::chrono::steady_clock::now() - began) / std::chrono::microseconds(1);
}

void LeaveBarrier() {
  g_served_transaction = false;
  OpenBarrier(std::exchange(g_watch, {}).closure);
  if (const std::optional<Closure> entered = std::exchange(g_entered, std::nullopt)) {
    AtBarrier(&CommitBarrier::Leave, *entered);
    ConditionVariableBroadcast(&Barrier().drained);
  }
}

void WatchCommits(int hold_ms) {
  OpenBarrier(std::exchange(g_watch, {}).closure);
  if (hold_ms > 0) {
    hold_ms = std::min(hold_ms, kMaxSnapshotHoldMs);
    g_watch.closure = AtBarrier(&CommitBarrier::Close, SteadyMs(), hold_ms);
    Drain(g_watch.closure, hold_ms);
  }
  g_watch.mark = AtBarrier(&CommitBarrier::Mark);
  g_watch.completed = CompletedTransactions();
}

// The first test passes while commits wait for their quorum, the second while others than
// coordinators commit.
bool EndWatch() {
  const bool quiet = CompletedTransactions() == g_watch.completed ||
                     AtBarrier(&CommitBarrier::IsQuietSince, g_watch.mark);
  OpenBarrier(std::exchange(g_watch, {}).closure);
  return quiet;
}

uint64 CompletedTransactions() {
  LWLockAcquire(ProcArrayLock, LW_SHARED);
  const uint64 count = compat::TransactionVariables().xactCompletionCount;
  LWLockRelease(ProcArrayLock);
  return count;
}

PGQUORUM_FUNCTION(pgquorum_shard_close_barrier) {
  static_cast<void>(fcinfo);
  constexpr int kDrainMs = 2000;
  RequireServingPrimary();
  OpenBarrier(std::exchange(g_watch, {}).closure);
  g_watch.closure = AtBarrier(&CommitBarrier::Close, SteadyMs(), kRestorePointHoldMs);
  if (!Drain(g_watch.closure, kDrainMs)) {
    ereport(ERROR, (errcode(ERRCODE_LOCK_NOT_AVAILABLE),
                    errmsg("the commits of the shard group did not end in time"),
                    errhint("Check that its standbys are connected.")));
  }
  return UInt64GetDatum(std::exchange(g_watch, {}).closure);
}

PGQUORUM_FUNCTION(pgquorum_shard_open_barrier) {
  const Closure closure = DatumGetUInt64(PG_GETARG_DATUM(0));
  const bool held = TimeLeft(closure) > 0;
  OpenBarrier(closure);
  PG_RETURN_BOOL(held);
}

}  // namespace pgquorum::sharding
