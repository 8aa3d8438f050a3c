#include "base/sim/scheduler.h"

#include <ucontext.h>

#include <algorithm>
#include <list>

#include "base/random.h"

namespace pgquorum::sim {
namespace {

class FiberScheduler final : public Scheduler {
 public:
  explicit FiberScheduler(uint64_t seed) : random_(seed), current_(&fibers_.emplace_back()) {}

  void Spawn(std::function<void()> process) override {
    fibers_.remove_if([](const Fiber& fiber) { return fiber.due_us == kEnded; });
    Fiber& fiber = fibers_.emplace_back();
    fiber.process = std::move(process);
    fiber.due_us = now_us_;
    fiber.stack = std::make_unique_for_overwrite<char[]>(kStackBytes);
    getcontext(&fiber.context);
    fiber.context.uc_stack = {fiber.stack.get(), 0, kStackBytes};
    makecontext(&fiber.context, Enter, 0);
  }
  void Sleep(const Futex& word, uint32_t seen, uint64_t timeout_us) override {
    if (word.load() == seen) {
      current_->awaited = &word;
      SwitchUntil(now_us_ + timeout_us);
    }
  }
  void Wake(const Futex* word) override {
    for (Fiber& fiber : fibers_) {
      if (fiber.awaited == word) {
        fiber.awaited = nullptr;
        fiber.due_us = std::min(fiber.due_us, now_us_ + random_.Below(kWakeUs));
      }
    }
  }
  void Yield() override {
    ++now_us_;
    if (random_.Chance(1, 8)) {
      SwitchUntil(now_us_ + random_.Below(random_.Chance(1, 100) ? kStallUs : kWakeUs));
    }
  }
  uint64_t NowUs() override { return now_us_; }

 private:
  static constexpr std::size_t kStackBytes = std::size_t{512} * 1024;
  static constexpr uint64_t kWakeUs = 30;
  static constexpr uint64_t kStallUs = 5000;
  static constexpr uint64_t kEnded = UINT64_MAX;

  struct Fiber {
    ucontext_t context = {};
    std::unique_ptr<char[]> stack;
    std::function<void()> process;
    const Futex* awaited = nullptr;
    uint64_t due_us = 0;
  };

  static void Enter() {
    FiberScheduler& self = *switching_;
    self.current_->process();
    self.SwitchUntil(kEnded);
  }
  void SwitchUntil(uint64_t due_us) {
    Fiber* const self = current_;
    self->due_us = due_us;
    current_ = &*std::ranges::min_element(fibers_, {}, &Fiber::due_us);
    current_->awaited = nullptr;
    now_us_ = std::max(now_us_, current_->due_us);
    if (current_ != self) {
      switching_ = this;
      swapcontext(&self->context, &current_->context);
    }
  }

  static inline FiberScheduler* switching_ = nullptr;  // makecontext() passes no pointers
  Random random_;
  std::list<Fiber> fibers_;
  Fiber* current_;
  uint64_t now_us_ = 1;
};

}  // namespace

std::unique_ptr<Scheduler> NewFiberScheduler(uint64_t seed) {
  return std::make_unique<FiberScheduler>(seed);
}

}  // namespace pgquorum::sim
