#include "extension/fusion/engine/engine.h"

#include <algorithm>

#include "base/storage/errors.h"
#include "base/storage/file.h"
#include "extension/fusion/engine/horizon.h"
#include "extension/fusion/engine/settings.h"
#include "extension/fusion/engine/storage_lock.h"
#include "extension/fusion/instance/catalog_changes.h"

extern "C" {
#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "storage/pmsignal.h"
}

#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/guc.h"

namespace pgquorum::fusion::server {
namespace {

// SegmentStore's open files, the redo file, the double-write file, the lock.
constexpr int kFileDescriptors = 131;
constexpr std::size_t kMaxTables = 512;

Engine* g_engine = nullptr;
bool g_attached = false;  // counted and locked

void OnExit(int, Datum) {
  Memory()->users.fetch_sub(1);
}

[[noreturn]] void RaiseNotConfigured() {
  ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                  errmsg("this server has no fusion storage"),
                  errhint("Set pgquorum.fusion_storage to a directory and restart the server.")));
  pg_unreachable();
}

[[noreturn]] void RaiseClosed() {
  const SharedMemory& memory = *Memory();
  if (memory.state.load(std::memory_order_acquire) == OpenState::kClosed) {
    ereport(ERROR, (errcode(MAKE_SQLSTATE('R', 'X', '3', '0', '2')),
                    errmsg("the fusion storage is closed"), errhint("Restart the server.")));
  }
  pg::Raise(memory.reason);
}

// Pages are latched meanwhile, and might be just those.
[[noreturn]] void RaiseComparing() {
  ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                  errmsg("the comparison function of a fusion index cannot use fusion tables")));
  pg_unreachable();
}

void RefuseStandby() {
  if (!MayUseHere()) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("fusion tables cannot be used on a standby"),
                    IsInstance() ? errhint("%s Or set ha_mode to rac.", PrimaryHint())
                                 : errhint("Use the primary; only the server that has the fusion "
                                           "storage open can read it.")));
  }
}

// Of the auxiliary processes, only the startup process takes such locks.
bool ReplayWaitsForLock() {
  const std::span<const PGPROC> processes(ProcGlobal->allProcs, compat::ProcessSlots());
  return std::ranges::any_of(processes.last(NUM_AUXILIARY_PROCS),
                             [](const PGPROC& process) { return process.waitLock != nullptr; });
}

// Until the worker has opened the storage, or said why not.
void AwaitOpen() {
  constexpr int kSliceMs = 100;
  SharedMemory& memory = *Memory();
  ConditionVariablePrepareToSleep(&memory.changed);
  for (int waited = 0; memory.state.load(std::memory_order_acquire) == OpenState::kStarting;) {
    if (!ConditionVariableTimedSleep(&memory.changed, IsInstance() ? kSliceMs : -1,
                                     PG_WAIT_EXTENSION)) {
      continue;
    }
    // A joiner must replay a schema change, and this transaction may have locked the table.
    if (ReplayWaitsForLock()) {
      ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                      errmsg("this node must replay a schema change to become a fusion instance"),
                      errhint("The transaction might succeed if retried.")));
    }
    if (waited += kSliceMs; waited >= guc::fusion_transfer_timeout) {
      ereport(ERROR, (errcode(MAKE_SQLSTATE('R', 'X', '3', '0', '3')),
                      errmsg("timed out waiting for this node to become a fusion instance"),
                      errhint("system.fusion_members shows whether another one is evicted or being "
                              "recovered.")));
    }
  }
  ConditionVariableCancelSleep();
  if (memory.state.load(std::memory_order_acquire) != OpenState::kOpen) {
    RaiseClosed();
  }
}

Status LockOnce() {
  // The lock file would be made in an empty mount point.
  if (Status mounted = StorageFileSystem().CheckMounted(); !mounted.ok()) {
    return mounted;
  }
  Status locked =
      IsInstance() ? LockAsUserOfLife(Directory(), Member().self.boot) : LockAsUser(Directory());
  if (locked.ok() && !PostmasterIsAlive()) {
    return Status::Error("57P01", "the server is going down");
  }
  return locked;
}

void MakeEngine() {
  if (g_engine == nullptr) {
    pg::Boundary([&] { g_engine = new Engine(); });
    Slots()[static_cast<std::size_t>(compat::MyProcNumber())].oldest_snapshot.store(0);
    Slots()[static_cast<std::size_t>(compat::MyProcNumber())].oldest_transaction.store(0);
    Slots()[static_cast<std::size_t>(compat::MyProcNumber())].serial_commit.store(0);
  }
}

InstanceId ThisInstance() {
  return IsInstance() ? Member().self.instance : kThisInstance;
}

void Attach() {
  MakeEngine();
  pg::Boundary([&]() -> Status { return LockOnce(); });
  // Not more than half of what the server lets libraries have: wait sets of others are counted too.
  for (int i = 0; i < std::min(kFileDescriptors, max_safe_fds / 6); ++i) {
    ReserveExternalFD();
  }
  // After the callbacks that end the transaction: until then this process uses the engine.
  on_shmem_exit(OnExit, 0);
  Memory()->users.fetch_add(1);
  g_attached = true;
}

}  // namespace

Engine::Engine()
    : storage(StorageFileSystem(), Directory(), ThisInstance(), Sizes(), EngineMemory(), latches,
              &SegmentFiles()),
      serial(*Serial(), latches),
      transactions(storage, ThisInstance(), Slots(),
                   static_cast<std::size_t>(compat::MyProcNumber()), &serial, &history),
      visibility(transactions, own) {
  ConfineHorizon(history);
  transactions.CountSnapshotsIf(HoldsHorizonBack);
  if (IsInstance()) {
    storage.Connect(Client());
  }
}

Result<TableStore*> Engine::Table(uint64_t segment) {
  auto found = tables.find(segment);
  if (found != tables.end()) {
    return found->second.get();
  }
  auto store = std::make_unique<TableStore>(storage, segment);
  const Result<bool> exists = store->space().Exists();
  if (!exists.ok()) {
    return exists.status();
  }
  if (!exists.value()) {
    return Status::Error(kErrFileMissing, "the fusion storage does not hold this table")
        .WithDetail("File \"" + SegmentFileName(segment, 0) + "\" is missing or empty.")
        .WithHint("Restore a backup, or TRUNCATE and reload the table.");
  }
  if (tables.size() >= kMaxTables) {
    tables.clear();  // only hints are lost
  }
  return (tables[segment] = std::move(store)).get();
}

bool MayUseHere() {
  return StandbysMayJoin() || !RecoveryInProgress();
}

Engine& Use() {
  if (g_engine != nullptr && g_engine->comparing) {
    RaiseComparing();
  }
  SharedMemory* memory = Memory();
  if (memory == nullptr) {
    RaiseNotConfigured();
  }
  if (memory->state.load(std::memory_order_acquire) != OpenState::kOpen || !g_attached) {
    if (!AwaitsPromotion()) {
      RefuseStandby();
    }
    AwaitOpen();
    if (!g_attached) {
      Attach();
    }
  }
  if (memory->clustered && TransactionStartedDuringRecovery()) {
    RefuseStandby();
  }
  if (memory->clustered && CatalogCommitIsUndecided()) {
    AwaitCatalogOutcomes();
  }
  return *g_engine;
}

Engine* UseIfOpen() {
  SharedMemory* memory = Memory();
  if (memory == nullptr || memory->state.load(std::memory_order_acquire) != OpenState::kOpen) {
    return nullptr;
  }
  MakeEngine();
  return g_engine;
}

Engine* Attached() {
  return g_engine;
}

}  // namespace pgquorum::fusion::server
