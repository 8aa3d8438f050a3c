#include "pgcommon/settings_memory.h"

#include "pgcommon/attach.h"
#include "pgcommon/compat.h"

namespace pgquorum::shmem {

std::size_t SettingsMemorySize() {
  return sizeof(shared::SettingsMemory) + compat::ProcessSlots() * sizeof(shared::SendBuffer);
}

shared::SettingsMemory& SettingsMemory() {
  static shared::SettingsMemory* memory = nullptr;
  if (memory == nullptr) {
    memory = AttachOrCreate<shared::SettingsMemory>(
        "pgquorum settings", SettingsMemorySize(),
        [](shared::SettingsMemory& created) { ConditionVariableInit(&created.reads.changed); });
  }
  return *memory;
}

std::span<shared::SendBuffer> SendBuffers() {
  return {reinterpret_cast<shared::SendBuffer*>(&SettingsMemory() + 1), compat::ProcessSlots()};
}

}  // namespace pgquorum::shmem
