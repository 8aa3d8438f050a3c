#include "extension/sharding/coordinator.h"

#include "pgcommon/shmem.h"

extern "C" {
#include "access/parallel.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "common/hashfn.h"
#include "storage/procarray.h"
#include "utils/wait_event.h"
}

namespace pgquorum::sharding {

const Bridge& Preloaded() {
  if (FindBridge() == nullptr || FindBridge()->module == nullptr) {
    ereport(ERROR,
            (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
             errmsg("distributed tables need a server that was started with pgquorum %s", kVersion),
             errhint("Keep pgquorum in shared_preload_libraries and restart the server.")));
  }
  return *FindBridge();
}

void RefuseOnStandby(const char* action) {
  if (OnStandby()) {
    Preloaded().refuse_on_standby(action);
  }
}

void RequirePrimary() {
  RefuseOnStandby("manage distributed tables");
  RequireCoordinator();
}

void RequireCoordinator() {
  const Bridge& preloaded = Preloaded();
  if (OnStandby()) {
    preloaded.enter_standby_scope();
  }
  if (IsParallelWorker()) {
    Unsupported("cannot use distributed tables in a parallel worker",
                "Mark the function PARALLEL RESTRICTED.");
  }
  if (shmem::Attach()->boot.mode == shared::Mode::kStandalone) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("a coordinator of shard groups must be a member of a cluster"),
                    errhint("Make this server one with \"pgquorum node init\".")));
  }
  if (!OnStandby()) {
    preloaded.refuse_writes();
  }
}

uint64 CoordinatorId(uint64 generation) {
  return hash_combine64(hash_combine64(shmem::Attach()->boot.cluster_id, generation), MyDatabaseId);
}

Coordinator Self() {
  const shared::Root& root = *shmem::Attach();
  const uint64 epoch = root.gate.epoch_number;
  return {CoordinatorId(root.gate.epoch_generation), epoch,
          Shared().judged_epoch == epoch ? Shared().lossless_since.load() : epoch};
}

CoordinatorSlot* ClaimSlot(Oid database) {
  SharedMemory& memory = Shared();
  CoordinatorSlot* found = nullptr;
  LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
  for (CoordinatorSlot& slot : memory.coordinators) {
    if (slot.database == database || (found == nullptr && !OidIsValid(slot.database))) {
      found = &slot;
    }
  }
  if (found != nullptr && found->database != database) {
    for (GroupSlot& group : (new (found) CoordinatorSlot())->groups) {
      SpinLockInit(&group.standby_mutex);
    }
    found->database = database;
  }
  LWLockRelease(AddinShmemInitLock);
  return found;
}

CoordinatorSlot& OwnSlot() {
  // A slot is freed only when its database is gone.
  static CoordinatorSlot* slot = nullptr;
  slot = slot != nullptr ? slot : ClaimSlot(MyDatabaseId);
  if (slot == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
                    errmsg("at most %zu databases of a cluster can have shard groups",
                           Shared().coordinators.size())));
  }
  return *slot;
}

GroupSlot& SlotOfGroup(int group) {
  return OwnSlot().groups[static_cast<Size>(group)];
}

bool IsSettled(int group) {
  const uint64 settled = SlotOfGroup(group).settled;
  return settled > SlotOfGroup(group).doubts;
}

void WakeProcess(int pid) {
  if (PGPROC* process = BackendPidGetProc(pid)) {
    SetLatch(&process->procLatch);
  }
}

void WakeResolver() {
  if (OwnSlot().resolver_pid == 0) {
    Shared().launched = false;
  }
  WakeProcess(OwnSlot().resolver_pid);
}

void Nap(long timeout_ms) {
  WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, timeout_ms,
            PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
  CHECK_FOR_INTERRUPTS();
}

XLogRecPtr FlushInsertedWal() {
  XLogRecPtr end = GetXLogInsertRecPtr();
  // The next record may begin behind a page header that is not written yet.
  const bool first_page = end % static_cast<uint64>(wal_segment_size) < XLOG_BLCKSZ;
  if (end % XLOG_BLCKSZ == (first_page ? SizeOfXLogLongPHD : SizeOfXLogShortPHD)) {
    end -= end % XLOG_BLCKSZ;
  }
  XLogFlush(end);
  return end;
}

}  // namespace pgquorum::sharding
