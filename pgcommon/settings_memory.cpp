#include "pgcommon/settings_memory.h"

extern "C" {
#include "storage/lwlock.h"
#include "storage/shmem.h"
}

#include <new>

#include "pgcommon/compat.h"

namespace pgquorum::shmem {

std::size_t SettingsMemorySize() {
  return sizeof(shared::SettingsMemory) + compat::ProcessSlots() * sizeof(shared::SendBuffer);
}

shared::SettingsMemory& SettingsMemory() {
  static shared::SettingsMemory* memory = nullptr;
  if (memory == nullptr) {
    bool found = false;
    LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
    void* bytes = ShmemInitStruct("pgquorum settings", SettingsMemorySize(), &found);
    memory = static_cast<shared::SettingsMemory*>(bytes);
    if (!found) {
      memset(bytes, 0, SettingsMemorySize());
      new (bytes) shared::SettingsMemory;
      ConditionVariableInit(&memory->reads.changed);
    }
    LWLockRelease(AddinShmemInitLock);
  }
  return *memory;
}

std::span<shared::SendBuffer> SendBuffers() {
  return {reinterpret_cast<shared::SendBuffer*>(&SettingsMemory() + 1), compat::ProcessSlots()};
}

}  // namespace pgquorum::shmem
