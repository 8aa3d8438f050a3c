#include "extension/fusion/engine/memory.h"

#include <sys/eventfd.h>

#include "extension/fusion/engine/settings.h"

extern "C" {
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/shmem.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/shmem.h"

namespace pgquorum::fusion::server {
namespace {

constexpr char kSegment[] = "pgquorum fusion";

SharedMemory* g_memory = nullptr;

// The parts of the region, in their order; each begins at a cache line. The engine's begins at the
// next address that is a multiple of a page, for files that are read directly.
struct Layout {
  std::size_t latches;
  std::size_t slots;
  std::size_t service_slots;
  std::size_t serial;
  std::size_t history;
  std::size_t engine;
  std::size_t end;
};

Layout LayoutOf(const StorageSizes& sizes) {
  Layout layout;
  layout.latches = CACHELINEALIGN(sizeof(SharedMemory));
  layout.slots = CACHELINEALIGN(layout.latches + sizeof(PaddedLatch) * sizes.LatchCount());
  layout.service_slots = CACHELINEALIGN(layout.slots + sizeof(TxSlot) * compat::ProcessSlots());
  layout.serial =
      CACHELINEALIGN(layout.service_slots + sizeof(ServiceSlot) * compat::ProcessSlots());
  layout.history = CACHELINEALIGN(layout.serial + sizeof(SerialMemory));
  layout.engine = CACHELINEALIGN(layout.history + sizeof(HistoryMemory));
  layout.end = layout.engine + kPageBytes + sizes.MemoryBytes();
  return layout;
}

char* At(std::size_t offset) {
  return reinterpret_cast<char*>(g_memory) + offset;
}

// Every process inherits it, across restarts after a crash too.
int ServiceWakeFd() {
  static const int fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
  if (fd < 0) {
    ereport(FATAL, (errmsg("could not create an event file for the fusion service: %m")));
  }
  return fd;
}

}  // namespace

std::size_t MemoryBytes() {
  return Configured() ? LayoutOf(Sizes()).end : 0;
}

void CreateMemory() {
  g_memory = nullptr;
  if (!Configured()) {
    return;
  }
  bool found = false;
  LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
  // Fresh from the operating system: all zero, which is what the engine calls closed.
  g_memory = static_cast<SharedMemory*>(ShmemInitStruct(kSegment, LayoutOf(Sizes()).end, &found));
  LWLockRelease(AddinShmemInitLock);
  if (found) {
    ereport(FATAL, (errmsg("shared memory of fusion exists already")));
  }
  g_memory->clustered = shmem::Created()->boot.mode != shared::Mode::kStandalone;
  if (g_memory->clustered) {
    g_memory->member.roster.wake_fd = ServiceWakeFd();
    on_shmem_exit([](int, Datum) { CloseVoteOfEndedLife(); }, 0);
    *find_rendezvous_variable(shared::kRosterRegisterName) = &g_memory->member.roster;
  }
  ConditionVariableInit(&g_memory->changed);
  g_memory->latch_tranche = LWLockNewTrancheId();
  g_memory->latch_count = Sizes().LatchCount();
  g_memory->slot_count = compat::ProcessSlots();
  for (uint32_t i = 0; i < g_memory->latch_count; ++i) {
    LWLockInitialize(&LatchArray()[i].lock, g_memory->latch_tranche);
  }
}

SharedMemory* Memory() {
  return g_memory;  // inherited from the postmaster by every process that it starts
}

PaddedLatch* LatchArray() {
  return reinterpret_cast<PaddedLatch*>(At(LayoutOf(Sizes()).latches));
}

std::span<TxSlot> Slots() {
  return {reinterpret_cast<TxSlot*>(At(LayoutOf(Sizes()).slots)), g_memory->slot_count};
}

std::span<ServiceSlot> ServiceSlots() {
  return {reinterpret_cast<ServiceSlot*>(At(LayoutOf(Sizes()).service_slots)),
          g_memory->slot_count};
}

SerialMemory* Serial() {
  return reinterpret_cast<SerialMemory*>(At(LayoutOf(Sizes()).serial));
}

HistoryMemory* History() {
  return reinterpret_cast<HistoryMemory*>(At(LayoutOf(Sizes()).history));
}

void* EngineMemory() {
  return reinterpret_cast<void*>(TYPEALIGN(kPageBytes, At(LayoutOf(Sizes()).engine)));
}

void ChangeState(OpenState state) {
  g_memory->state.store(state, std::memory_order_release);
  ConditionVariableBroadcast(&g_memory->changed);
}

void ReportState(OpenState state, const pg::ErrorText& reason) {
  if (g_memory->state.load() != state || strcmp(g_memory->reason.message, reason.message) != 0) {
    pg::Report(LOG, reason);
    g_memory->reason = reason;
  }
  ChangeState(state);
}

void ReportState(OpenState state, const Status& reason) {
  pg::ErrorText text = {};
  pg::FillErrorText(text, reason);
  ReportState(state, text);
}

void ReportRepairs(const RepairedFiles& files) {
  g_memory->repairs.fetch_add(files.size());
  HOLD_INTERRUPTS();
  for (const std::string& name : files) {
    ereport(WARNING,
            (errcode(ERRCODE_DATA_CORRUPTED),
             errmsg("repaired the damaged file \"%s\" of the fusion storage", name.c_str()),
             errhint("Check the disk, and run system.fusion_check().")));
  }
  RESUME_INTERRUPTS();
}

}  // namespace pgquorum::fusion::server
