// The background worker of fusion: opens the storage when PostgreSQL's own recovery has finished,
// writes behind, takes checkpoints, and closes the storage when the last user has gone.
#include "extension/fusion/engine/backup.h"
#include "extension/fusion/engine/freeze.h"
#include "extension/fusion/engine/leaks.h"
#include "extension/fusion/engine/open_storage.h"
#include "extension/fusion/engine/metrics.h"
#include "extension/fusion/engine/serializable.h"
#include "extension/fusion/engine/settings.h"
#include "extension/fusion/engine/storage_lock.h"
#include "extension/fusion/engine/vote.h"
#include "extension/fusion/instance/duties.h"
#include "extension/fusion/instance/redo_shipper.h"
#include "pgcommon/guc.h"

extern "C" {
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "utils/guc.h"
#include "utils/timestamp.h"
}

#include "pgcommon/boundary.h"

namespace pgquorum::fusion::server {
namespace {

constexpr long kTurnMs = 200;     // redo of commits that did not wait is durable after this
constexpr long kDutyMs = 5;       // while an instance waits for the others
constexpr long kRetryMs = 2000;   // after a failed attempt to open
constexpr long kFarewellMs = 50;  // how often the users are counted at the end
constexpr int kFarewellTurns = 1200;
constexpr std::size_t kPagesATurn = 256;

struct Worker {
  Engine* engine;
  InstanceDuties* duties;  // of a cluster's member
  int64_t checkpoint_begun;
  uint64_t checkpoint_wanted;  // RosterRegister's, as of this turn
};

void Sleep(long ms) {
  WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, ms, PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
  CHECK_FOR_INTERRUPTS();
  if (ConfigReloadPending) {
    ConfigReloadPending = false;
    ProcessConfigFile(PGC_SIGHUP);
  }
}

OpenState Now() {
  return Memory()->state.load(std::memory_order_acquire);
}

void Open(Worker& worker) {
  pg::ErrorText error = {};
  if (pg::Attempt([&]() -> Status { return OpenStorage(*worker.engine); }, error)) {
    SharedMemory& memory = *Memory();
    ereport(LOG, (errmsg("fusion storage is open after %.3f s",
                         static_cast<double>(memory.recovery_us) / 1e6),
                  errdetail("%llu redo records, %llu bytes; %llu transactions committed and %llu "
                            "aborted by the recovery.",
                            static_cast<unsigned long long>(memory.recovery_records),
                            static_cast<unsigned long long>(memory.recovery_bytes),
                            static_cast<unsigned long long>(memory.recovery_committed),
                            static_cast<unsigned long long>(memory.recovery_aborted))));
    worker.checkpoint_begun = GetCurrentTimestamp();
    memory.checkpoint_at.store(worker.checkpoint_begun);
    ChangeState(OpenState::kOpen);
    BeginLeakSearch();
    return;
  }
  // A storage that was opened half-way has used this memory up.
  if (worker.engine->storage.broken()) {
    ReportState(OpenState::kBroken, error);
  } else {
    UnlockAsServer();
    ReportState(OpenState::kFailed, error);
  }
}

uint64_t RedoBehindCheckpoint(Storage& storage) {
  return storage.redo().end().value() - storage.shared().checkpoint.load();
}

Status Checkpoint(Worker& worker) {
  if (worker.duties != nullptr) {
    worker.duties->ReleasePastImages();
  }
  Status status = worker.engine->storage.Checkpoint(worker.engine->transactions.OldestUnresolved());
  // In a cluster, what this server has flushed may be lost in a failover.
  return status.ok() && worker.duties == nullptr ? NoteCatalogPosition() : status;
}

Status Tick(Worker& worker) {
  Storage& storage = worker.engine->storage;
  Status status = CheckPlace();
  if (status.ok()) {
    status = storage.FlushRedo(storage.redo().end());
  }
  if (status.ok()) {
    status = storage.NoteIdleRedo();
  }
  if (!status.ok()) {
    return status;
  }
  // Half of the redo may lie behind pages that are not written yet; a checkpoint has the rest to
  // do.
  Result<std::size_t> written = storage.WriteBehind(MaxRedoBytes() / 2, kPagesATurn);
  if (written.ok()) {
    written = storage.pages().WriteAhead();
  }
  if (!written.ok()) {
    return written.status();
  }
  bool full = RedoBehindCheckpoint(storage) > MaxRedoBytes();
  int64_t begun = GetCurrentTimestamp();
  bool due = begun - worker.checkpoint_begun >= int64_t{guc::fusion_checkpoint_timeout} * 1000000;
  const bool asked =
      storage.shared().checkpoint.load() < Memory()->checkpoint_wanted.load() ||
      (worker.duties != nullptr && worker.checkpoint_wanted != Member().roster.checkpoint_done);
  if (!full && !due && !asked) {
    return Status::Ok();
  }
  worker.checkpoint_begun = begun;
  status = Checkpoint(worker);
  Memory()->checkpoint_at.store(GetCurrentTimestamp());
  return status;
}

void Work(Worker& worker) {
  pg::ErrorText error = {};
  const auto tick = [&]() -> Status {
    Status status = Tick(worker);
    // What has failed without breaking the storage is done again by the next checkpoint.
    if (IsOutage(status) && !worker.engine->storage.broken()) {
      ereport(LOG, (errmsg("could not finish a fusion checkpoint: %s", status.message().c_str())));
      return Status::Ok();
    }
    return status;
  };
  if (!pg::Attempt(tick, error)) {
    worker.engine->storage.shared().redo.broken.store(1);
    strlcpy(error.hint, "Fix the problem reported in the server log and restart the server.",
            sizeof(error.hint));
    ReportState(OpenState::kBroken, error);
  }
}

// Everybody else is told to end at the same time, and may have transactions to abort.
void Close(Worker& worker) {
  for (int i = 0; i < kFarewellTurns && Memory()->users.load() > 0; ++i) {
    Sleep(kFarewellMs);
  }
  if (Memory()->users.load() > 0) {
    ereport(LOG, (errmsg("fusion storage is left as it is, for it is still in use")));
    return;
  }
  pg::ErrorText error = {};
  auto close = [&]() -> Status {
    if (worker.duties != nullptr) {
      return Checkpoint(worker);  // the others then have nothing to replay
    }
    ChangeState(OpenState::kClosed);
    Status status = worker.engine->storage.Close(worker.engine->transactions.OldestUnresolved());
    return status.ok() ? NoteCatalogPosition() : status;
  };
  if (!pg::Attempt(close, error)) {
    ereport(LOG, (errmsg("could not close the fusion storage: %s", error.message)));
  }
}

// Also when it ends by an error; but one that ends alone has a successor.
void AtExit(int, Datum) {
  if (ShutdownRequestPending != 0) {
    LeavePlace();
  }
  Memory()->worker.store(false);
}

// True: it waits for the other instances.
bool DoDuties(Worker& worker) {
  pg::ErrorText error = {};
  bool waits = false;
  auto step = [&]() -> Status {
    Result<bool> result = worker.duties->Step();
    waits = result.ok() && result.value();
    return result.status();
  };
  static pg::ErrorText logged = {};
  if (pg::Attempt(step, error)) {
    logged = {};
  } else if (Now() < OpenState::kBroken &&
             (Now() != OpenState::kOpen || error.sqlstate == kErrForeignStorage)) {
    ReportState(OpenState::kFailed, error);
  } else if (Now() == OpenState::kOpen && strcmp(logged.message, error.message) != 0) {
    logged = error;
    pg::Report(LOG, error);
  }
  return waits;
}

void Turn(Worker& worker) {
  Work(worker);
  ReleaseSerialCommits(*worker.engine);
  ContinueLeakSearch(*worker.engine);
  FreezeIfDue(*worker.engine);
}

// The service joins, and ends when this worker has closed the storage.
void ServeInstance(Worker& worker) {
  if (Member().worker_latch.exchange(MyLatch) == nullptr) {
    RemoveStagedStorage();  // of a crash, or of the base backup that this node came from
  }
  while (!Member().joined.load()) {
    if (ShutdownRequestPending != 0) {
      return;
    }
    Member().roster.checkpoint_done.store(Member().roster.checkpoint_wanted);
    PublishMetrics(nullptr);
    Sleep(kTurnMs);
  }
  pg::Boundary([&]() -> Status {
    worker.engine = new Engine();
    worker.duties = new InstanceDuties(*worker.engine);
    return LockAsUserOfLife(Directory(), Member().self.boot);
  });
  while (ShutdownRequestPending == 0) {
    worker.checkpoint_wanted = Member().roster.checkpoint_wanted;
    bool waits = Now() < OpenState::kBroken && DoDuties(worker);
    if (Now() == OpenState::kOpen) {
      Turn(worker);
      KeepRedoShipper();
    }
    Member().roster.checkpoint_done.store(worker.checkpoint_wanted);
    PublishMetrics(worker.engine);
    Sleep(waits ? kDutyMs : kTurnMs);
  }
  if (Now() == OpenState::kOpen) {
    Close(worker);
  }
}

[[noreturn]] void Main() {
  pqsignal(SIGHUP, SignalHandlerForConfigReload);
  pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
  Memory()->worker.store(true);
  before_shmem_exit(AtExit, 0);
  BackgroundWorkerUnblockSignals();
  Worker worker = {};
  worker.checkpoint_begun = GetCurrentTimestamp();
  if (IsInstance()) {
    ServeInstance(worker);
    if (Now() != OpenState::kOpen || Memory()->users.load() == 0) {
      ChangeState(OpenState::kClosed);
      ServerWaits().WakeService();
    }
    proc_exit(0);
  }
  pg::Boundary([&] { worker.engine = new Engine(); });
  if (Now() == OpenState::kOpen) {
    // A successor of a worker that ended by itself: the storage is open all the same.
    pg::Boundary([&]() -> Status { return LockAsServer(Directory(), true); });
    BeginLeakSearch();
  }
  while (ShutdownRequestPending == 0) {
    if (Now() == OpenState::kStarting || Now() == OpenState::kFailed) {
      Open(worker);
    } else if (Now() == OpenState::kOpen) {
      Turn(worker);
    }
    PublishMetrics(worker.engine);
    Sleep(Now() == OpenState::kFailed ? kRetryMs : kTurnMs);
  }
  if (Now() == OpenState::kOpen) {
    Close(worker);
  }
  proc_exit(0);
}

}  // namespace
}  // namespace pgquorum::fusion::server

PGQUORUM_EXPORT void pgquorum_fusion_main(Datum);
void pgquorum_fusion_main(Datum) {
  pgquorum::fusion::server::Main();
}
