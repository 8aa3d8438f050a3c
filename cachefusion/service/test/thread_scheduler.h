// Real threads meet where fibers cannot: between two atomic operations.
#pragma once

#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <chrono>
#include <climits>
#include <thread>

#include "cachefusion/service/sim/scheduler.h"

namespace pgquorum::fusion::instances_sim {

class ThreadScheduler final : public Scheduler {
 public:
  void Spawn(std::function<void()> process) override { threads_.emplace_back(std::move(process)); }
  void Sleep(const Futex& word, uint32_t seen, uint64_t timeout_us) override {
    const timespec timeout = {static_cast<time_t>(timeout_us / kUsASecond),
                              static_cast<long>(timeout_us % kUsASecond * 1000)};
    syscall(SYS_futex, &word, FUTEX_WAIT_PRIVATE, seen, &timeout, nullptr, 0);
  }
  void Wake(const Futex* word) override {
    syscall(SYS_futex, word, FUTEX_WAKE_PRIVATE, INT_MAX, nullptr, nullptr, 0);
  }
  void Yield() override {}
  uint64_t NowUs() override {
    return static_cast<uint64_t>(std::chrono::steady_clock::now().time_since_epoch() /
                                 std::chrono::microseconds(1));
  }

 private:
  std::vector<std::jthread> threads_;
};

}  // namespace pgquorum::fusion::instances_sim
