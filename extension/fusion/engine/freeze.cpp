#include "extension/fusion/engine/freeze.h"

#include <algorithm>
#include <utility>

#include "base/atomics.h"
#include "cachefusion/table/freezer.h"
#include "extension/fusion/engine/owned.h"

extern "C" {
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/procarray.h"
#include "tcop/tcopprot.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"
#include "pgcommon/worker.h"

namespace pgquorum::fusion::server {
namespace {

constexpr long kPollMs = 50;
constexpr long kPauseMs = 2;  // between steps, as autovacuum does

// Values are never renumbered.
enum class FreezeWait : uint64_t {
  kTransactions = 1,  // the end of all that are running
  kCheckpoint = 2,    // behind all redo that is written
};

std::vector<uint64_t> RunningTransactions() {
  int count = 0;
  VirtualTransactionId* found = GetCurrentVirtualXIDs(InvalidTransactionId, false, true, 0, &count);
  std::vector<uint64_t> running;
  running.reserve(static_cast<std::size_t>(count));
  for (int i = 0; i < count; ++i) {
    running.push_back(compat::VirtualTransactionNumber(found[i]));
  }
  pfree(found);
  return running;
}

// The result says whether the wait is over on this server.
std::function<bool()> BeginWait(Storage& storage, FreezeWait wait) {
  if (wait == FreezeWait::kTransactions) {
    return [then = RunningTransactions()] {
      return std::ranges::find_first_of(then, RunningTransactions()) == then.end();
    };
  }
  const uint64_t end = storage.redo().end().value();
  RaiseTo(Memory()->checkpoint_wanted, end);
  return [&storage, end] { return storage.shared().checkpoint.load() >= end; };
}

void Pause(long ms) {
  WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, ms, PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
  CHECK_FOR_INTERRUPTS();
}

void AwaitOthers(FreezeWait wait) {
  WaitWithoutLimit(true);
  for (bool interrupted = true; interrupted;) {
    CHECK_FOR_INTERRUPTS();
    interrupted = false;
    pg::Boundary([&] {
      return Client().CallOthers({kFreezeCall, static_cast<uint64_t>(wait), 0, 0},
                                 [&] { return interrupted = InterruptPending != 0; });
    });
  }
  WaitWithoutLimit(false);
}

Result<bool> NoLifeIsDead() {
  const Result<Roster> roster = AppliedRoster();
  return roster.ok() ? Result<bool>(std::ranges::all_of(roster.value().entries, &RosterEntry::live))
                     : roster.status();
}

void AwaitEverywhere(Storage& storage, FreezeWait wait) {
  pgstat_report_activity(STATE_RUNNING, wait == FreezeWait::kTransactions
                                            ? "waiting for older transactions"
                                            : "waiting for a checkpoint");
  auto* over = NewIn<std::function<bool()>>(CurrentMemoryContext);
  pg::Boundary([&] { *over = BeginWait(storage, wait); });
  if (IsInstance()) {
    AwaitOthers(wait);
  }
  while (!pg::Boundary([&] { return Result<bool>((*over)()); }) ||
         (IsInstance() && !pg::Boundary([] { return NoLifeIsDead(); }))) {
    Pause(kPollMs);
  }
}

Result<FreezeLimits> ResolvedTransactions() {
  const Result<std::map<InstanceId, ControlState>> controls = ReadControls(Files());
  if (!controls.ok()) {
    return controls.status();
  }
  FreezeLimits limits;
  for (const auto& [instance, control] : controls.value()) {
    limits[instance] = control.oldest_unresolved;
  }
  return limits;
}

// How many entries a freeze could give back.
Result<uint64_t> FreezeAge(Storage& storage) {
  const Result<FreezeLimits> resolved = ResolvedTransactions();
  if (!resolved.ok()) {
    return resolved.status();
  }
  uint64_t pages = 0;
  for (const auto& [instance, limit] : resolved.value()) {
    const Result<uint32_t> gone = storage.TruncatedTransactionPages(instance);
    if (!gone.ok()) {
      return gone.status();
    }
    pages += std::max<uint64_t>(limit / kEntriesPerPage, gone.value()) - gone.value();
  }
  return pages * kEntriesPerPage;
}

void Scan(Freezer& freezer) {
  pg::Boundary([&] { return freezer.Begin(); });
  while (pg::Boundary([&] { return freezer.Step(); })) {
    char activity[100];
    snprintf(activity, sizeof(activity),
             "freezing: " UINT64_FORMAT " pages read, %zu segments left",
             freezer.progress().pages_read, freezer.progress().segments_left);
    pgstat_report_activity(STATE_RUNNING, activity);
    Pause(freezer.progress().in_segment ? kPauseMs : 0);
  }
}

void Freeze(Engine& engine) {
  auto* freezer = NewIn<std::optional<Freezer>>(CurrentMemoryContext);
  Freezer& pass = *pg::Boundary([&]() -> Result<Freezer*> {
    Result<FreezeLimits> limits = ResolvedTransactions();
    if (!limits.ok()) {
      return limits.status();
    }
    return &freezer->emplace(engine.storage, engine.transactions, engine.visibility,
                             std::move(limits).value());
  });
  AwaitEverywhere(engine.storage, FreezeWait::kTransactions);
  AwaitEverywhere(engine.storage, FreezeWait::kCheckpoint);
  Scan(pass);
  AwaitEverywhere(engine.storage, FreezeWait::kTransactions);
  pg::Boundary([&] {
    const Result<FreezeLimits> resolved = ResolvedTransactions();
    return resolved.ok() ? pass.Truncate(resolved.value()) : resolved.status();
  });
  ereport(LOG, (errmsg("truncated the fusion transaction tables"),
                errdetail(UINT64_FORMAT " pages were read, and " UINT64_FORMAT " frozen.",
                          pass.progress().pages_read, pass.progress().pages_stamped)));
}

[[noreturn]] void FreezeMain() {
  pqsignal(SIGTERM, die);
  BackgroundWorkerUnblockSignals();
  compat::DisableTransactionTimeout();
  BackgroundWorkerInitializeConnectionByOid(InvalidOid, InvalidOid, 0);
  Freeze(Use());
  proc_exit(0);
}

}  // namespace

void FreezeIfDue(Engine& engine) {
  static uint64_t checkpoints_seen = 0;
  static BackgroundWorkerHandle* helper = nullptr;
  const uint64_t checkpoints = engine.storage.shared().checkpoints.load();
  if (std::exchange(checkpoints_seen, checkpoints) == checkpoints) {
    return;
  }
  pid_t pid = 0;
  const bool runs = helper != nullptr && GetBackgroundWorkerPid(helper, &pid) != BGWH_STOPPED;
  pg::ErrorText error = {};
  const auto measure = [&] {
    const Result<uint64_t> age = FreezeAge(engine.storage);
    if (age.ok()) {
      Memory()->freeze_age.store(age.value());
    }
    return age.status();
  };
  if (!pg::Attempt(measure, error)) {
    pg::Report(LOG, error);
    return;
  }
  if (runs || Memory()->freeze_age.load() < static_cast<uint64_t>(guc::fusion_freeze_age) ||
      (IsInstance() && !Member().service.catalog.owned.load())) {
    return;
  }
  if (helper != nullptr) {
    pfree(std::exchange(helper, nullptr));
  }
  BackgroundWorker worker =
      pg::Helper("pgquorum", "pgquorum_fusion_freeze_main", "pgquorum fusion freeze");
  MemoryContext before = MemoryContextSwitchTo(TopMemoryContext);
  RegisterDynamicBackgroundWorker(&worker, &helper);  // without room, after the next checkpoint
  MemoryContextSwitchTo(before);
}

void FreezeWatch::Add(Storage& storage, const Service::Call& call) {
  call_ = call;
  over_ = BeginWait(storage, static_cast<FreezeWait>(call.arguments[1]));
}

void FreezeWatch::Tick(Service& service) {
  if (call_ && over_()) {
    service.Reply(*call_, {});
    call_.reset();
  }
}

}  // namespace pgquorum::fusion::server

PGQUORUM_EXPORT void pgquorum_fusion_freeze_main(Datum);
void pgquorum_fusion_freeze_main(Datum) {
  pgquorum::fusion::server::FreezeMain();
}
