#include "cachefusion/service/sim/scheduler.h"

namespace pgquorum::fusion::instances_sim {

bool ScheduledLatches::TryAcquire(LatchId latch, LatchMode mode) {
  scheduler_.Yield();
  Futex& holders = latches_[latch].holders;
  const bool shared = mode == LatchMode::kShared;
  for (uint32_t now = holders.load(); shared ? now != kExclusive : now == 0;) {
    if (holders.compare_exchange_weak(now, shared ? now + 1 : kExclusive)) {
      return true;
    }
  }
  return false;
}

void ScheduledLatches::Acquire(LatchId latch, LatchMode mode) {
  Latch& wanted = latches_[latch];
  while (!TryAcquire(latch, mode)) {
    ++wanted.waiters;
    const uint32_t holders = wanted.holders.load();
    if (mode == LatchMode::kShared ? holders == kExclusive : holders != 0) {
      scheduler_.Sleep(wanted.holders, holders, kUsASecond);
    }
    --wanted.waiters;
  }
}

void ScheduledLatches::Release(LatchId latch) {
  Latch& held = latches_[latch];
  const uint32_t share = held.holders.load() == kExclusive ? kExclusive : 1;
  if (held.holders.fetch_sub(share) == share && held.waiters.load() != 0) {
    scheduler_.Wake(&held.holders);
  }
  scheduler_.Yield();
}

bool ScheduledLatches::AcquireOrWait(LatchId latch) {
  const bool acquired = TryAcquire(latch, LatchMode::kExclusive);
  if (!acquired) {
    const LatchHold until_free(*this, latch, LatchMode::kExclusive);
  }
  return acquired;
}

}  // namespace pgquorum::fusion::instances_sim
