// Dynamic shared memory between the consensus worker, which creates it, and the monitor worker,
// which gets its handle as its argument.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "storage/dsm.h"
#include "storage/latch.h"
}

#include <array>
#include <atomic>

#include "monitoring/alerts/job.h"
#include "pgcommon/shared_state.h"

namespace pgquorum::monitor {

inline constexpr char kLibrary[] = "pgquorum_monitor";
// Raised with every change of Mailbox or of a job's encoding: an upgrade replaces this library
// under a running consensus worker.
inline constexpr uint32_t kMailboxLayout = 2;

// The consensus worker moves a slot from kFree to kPosted and from kDone to kFree. The monitor
// worker moves it from kPosted to kDone.
enum class SlotState : uint32_t { kFree = 0, kPosted, kDone };

struct JobSlot {
  std::atomic<SlotState> state;
  uint32_t size;
  std::array<char, alerts::kMaxJobBytes> job;
  alerts::JobResult::Kind result;
  uint16_t retry_after_s;
  shared::Reason error;
};

struct Mailbox {
  uint32_t layout;
  std::atomic<Latch*> monitor_latch;  // null until the monitor worker is ready
  std::array<JobSlot, alerts::kMaxJobs> jobs;
};

}  // namespace pgquorum::monitor
