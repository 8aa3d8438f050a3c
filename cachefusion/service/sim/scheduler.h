// Runs the processes of simulated instances: as fibers in an order and a time that a seed decides,
// or as real threads (../test/thread_scheduler.h).
#pragma once

#include <atomic>
#include <cstdint>
#include <vector>

#include "base/sim/scheduler.h"
#include "cachefusion/storage/latches.h"

namespace pgquorum::fusion::instances_sim {

inline constexpr uint64_t kUsASecond = 1'000'000;

using pgquorum::sim::Futex;
using pgquorum::sim::NewFiberScheduler;
using pgquorum::sim::Scheduler;

class ScheduledLatches : public Latches {
 public:
  ScheduledLatches(Scheduler& scheduler, uint32_t count) : scheduler_(scheduler), latches_(count) {}

  void Acquire(LatchId latch, LatchMode mode) override;
  bool TryAcquire(LatchId latch, LatchMode mode) override;
  void Release(LatchId latch) override;
  bool AcquireOrWait(LatchId latch) override;

 private:
  static constexpr uint32_t kExclusive = UINT32_MAX;

  struct Latch {
    Futex holders;
    std::atomic<uint32_t> waiters;
  };

  Scheduler& scheduler_;
  std::vector<Latch> latches_;
};

}  // namespace pgquorum::fusion::instances_sim
