// Shared memory for the outcomes of routed commits (docs/design/0061-commit-outcomes.md).
#pragma once

#include "pgcommon/attach.h"
#include "pgcommon/compat.h"

#include <atomic>
#include <span>

namespace pgquorum::shared {

// A backend that writes commit markers, until it can commit no more.
struct MarkingBackend {
  std::atomic<int32_t> pid;
  std::atomic<uint64_t> identity;  // 0: none. Stored after the pid.
};

// The consensus worker's. A MarkingBackend for each PGPROC follows.
struct alignas(MarkingBackend) OutcomeMemory {
  std::atomic<uint32_t> lossless_since;   // failover::LosslessTimelines
  std::atomic<uint32_t> judged_timeline;  // stored second
};

}  // namespace pgquorum::shared

namespace pgquorum::shmem {

inline std::size_t OutcomeMemorySize() {
  return sizeof(shared::OutcomeMemory) + compat::ProcessSlots() * sizeof(shared::MarkingBackend);
}

// Attaches on first use, which needs a PGPROC.
inline shared::OutcomeMemory& OutcomeMemory() {
  static shared::OutcomeMemory* memory = nullptr;
  if (memory == nullptr) {
    memory = AttachOrCreate<shared::OutcomeMemory>("pgquorum outcomes", OutcomeMemorySize(),
                                                   [](shared::OutcomeMemory&) {});
  }
  return *memory;
}

inline std::span<shared::MarkingBackend> MarkingBackends() {
  return {reinterpret_cast<shared::MarkingBackend*>(&OutcomeMemory() + 1), compat::ProcessSlots()};
}

}  // namespace pgquorum::shmem
