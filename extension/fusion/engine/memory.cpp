#include "extension/fusion/engine/memory.h"

#include "extension/fusion/engine/settings.h"

extern "C" {
#include "miscadmin.h"
#include "storage/shmem.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::fusion::server {
namespace {

constexpr char kSegment[] = "pgquorum fusion";

SharedMemory* g_memory = nullptr;

// The parts of the region, in their order; each begins at a cache line. The engine's begins at the
// next address that is a multiple of a page, for files that are read directly.
struct Layout {
  std::size_t latches;
  std::size_t slots;
  std::size_t serial;
  std::size_t history;
  std::size_t engine;
  std::size_t end;
};

Layout LayoutOf(const StorageSizes& sizes) {
  Layout layout;
  layout.latches = CACHELINEALIGN(sizeof(SharedMemory));
  layout.slots = CACHELINEALIGN(layout.latches + sizeof(PaddedLatch) * sizes.LatchCount());
  layout.serial = CACHELINEALIGN(layout.slots + sizeof(TxSlot) * compat::ProcessSlots());
  layout.history = CACHELINEALIGN(layout.serial + sizeof(SerialMemory));
  layout.engine = CACHELINEALIGN(layout.history + sizeof(HistoryMemory));
  layout.end = layout.engine + kPageBytes + sizes.MemoryBytes();
  return layout;
}

char* At(std::size_t offset) {
  return reinterpret_cast<char*>(g_memory) + offset;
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

}  // namespace pgquorum::fusion::server
