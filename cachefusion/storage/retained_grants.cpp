#include "cachefusion/storage/retained_grants.h"

#include <algorithm>
#include <utility>

#include "base/pure.h"

namespace pgquorum::fusion {

std::size_t RetainedGrants::SetOf(PageId page) const {
  return std::hash<PageId>{}(PageOfExtent(page)) % (slots_.size() / kWays);
}

LatchHold RetainedGrants::Latch(std::size_t set) const {
  return {latches_, kGrantLatches + static_cast<LatchId>(set % kGrantStripes),
          LatchMode::kExclusive};
}

RetainedGrants::Slot* RetainedGrants::Find(std::size_t set, PageId page) const {
  const auto found = std::ranges::find(Slots(set), PageOfExtent(page), &Slot::first);
  return found != Slots(set).end() ? &*found : nullptr;
}

void RetainedGrants::Keep(PageId page, BlockMode mode) {
  const std::size_t set = SetOf(page);
  const LatchHold hold = Latch(set);
  if (shared_.suspended.load()) {
    return;
  }
  Slot* slot = Find(set, page);
  if (slot == nullptr) {
    const auto free = std::ranges::find(Slots(set), PageSet(), &Slot::held);
    slot = free != Slots(set).end() ? &*free : &Slots(set)[shared_.turn++ % kWays];
    *slot = {PageOfExtent(page), {}, {}};
  }
  slot->held.set(PlaceInExtent(page));
  if (mode == BlockMode::kExclusive) {
    slot->exclusive.set(PlaceInExtent(page));
  }
}

BlockMode RetainedGrants::Take(PageId page) {
  const std::size_t set = SetOf(page);
  const uint32_t place = PlaceInExtent(page);
  const LatchHold hold = Latch(set);
  Slot* slot = Find(set, page);
  if (slot == nullptr || !slot->held[place]) {
    return BlockMode::kNull;
  }
  const BlockMode mode = slot->exclusive[place] ? BlockMode::kExclusive : BlockMode::kShared;
  slot->held.reset(place);
  slot->exclusive.reset(place);
  return mode;
}

PageSet RetainedGrants::Held(PageId page, BlockMode mode) const {
  const std::size_t set = SetOf(page);
  const LatchHold hold = Latch(set);
  const Slot* slot = Find(set, page);
  if (slot == nullptr) {
    return {};
  }
  return mode == BlockMode::kExclusive ? slot->exclusive : slot->held;
}

PageSet RetainedGrants::Lower(PageId page, BlockMode keep) {
  const std::size_t set = SetOf(page);
  const LatchHold hold = Latch(set);
  Slot* slot = Find(set, page);
  if (slot == nullptr) {
    return {};
  }
  slot->exclusive.reset();
  return keep == BlockMode::kNull ? std::exchange(slot->held, {}) : slot->held;
}

template <typename F>
void RetainedGrants::ForgetIf(F matches) {
  for (std::size_t stripe = 0; stripe < kGrantStripes; ++stripe) {
    const LatchHold hold = Latch(stripe);
    for (std::size_t set = stripe; set < slots_.size() / kWays; set += kGrantStripes) {
      std::ranges::replace_if(Slots(set), matches, Slot());
    }
  }
}

void RetainedGrants::Forget(uint64_t segment) {
  ForgetIf([segment](const Slot& slot) { return slot.first.segment == segment; });
}

void RetainedGrants::Suspend() {
  shared_.suspended.store(true);
  ForgetIf([](const Slot& slot) { return slot.held.any(); });
}

}  // namespace pgquorum::fusion
