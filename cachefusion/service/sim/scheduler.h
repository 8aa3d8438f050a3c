// Runs the processes of simulated instances: as fibers in an order and a time that a seed decides,
// or as real threads (../test/thread_scheduler.h).
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "cachefusion/storage/latches.h"

namespace pgquorum::fusion::instances_sim {

inline constexpr uint64_t kUsASecond = 1'000'000;

using Futex = std::atomic<uint32_t>;

class Scheduler {
 public:
  // All processes have ended.
  virtual ~Scheduler() = default;

  virtual void Spawn(std::function<void()> process) = 0;
  // Until a Wake() or the timeout, unless the word is not `seen`.
  virtual void Sleep(const Futex& word, uint32_t seen, uint64_t timeout_us) = 0;
  // The word need not exist any more.
  virtual void Wake(const Futex* word) = 0;
  // Another process may run here.
  virtual void Yield() = 0;
  virtual uint64_t NowUs() = 0;

  void Pause(uint64_t us) { Sleep(Futex(), 0, us); }
};

// The caller is its first process.
std::unique_ptr<Scheduler> NewFiberScheduler(uint64_t seed);

class ScheduledLatches final : public Latches {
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
