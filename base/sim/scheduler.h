// Runs simulated processes as fibers, in an order and a time that a seed decides.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>

namespace pgquorum::sim {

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

}  // namespace pgquorum::sim
