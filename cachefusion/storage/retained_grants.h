// The grants of evicted pages whose version is on disk. The directory still names this instance, so
// such a page is read again without a message. The service takes a grant away before it tells the
// protocol that the page is gone.
//
// A set-associative table in shared memory. A set belongs to the cache partition of its pages,
// whose latch the caller holds exclusively. A full set forgets one grant, which costs a request.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>
#include <utility>

#include "cachefusion/storage/latches.h"
#include "cachefusion/types.h"

namespace pgquorum::fusion {

class RetainedGrants {
 public:
  struct Slot {
    uint64_t segment;
    uint32_t block;
    BlockMode mode;  // kNull: free
  };

  // Each grant also takes memory of the services, and time at a change of members.
  static constexpr std::size_t SlotsFor(uint32_t frames) {
    return std::size_t{std::min(frames, kMaxSets)} / kPartitions * kPartitions * kWays;
  }

  RetainedGrants() = default;
  explicit RetainedGrants(std::span<Slot> slots) : slots_(slots) {}

  // The page has none here. `turn`: any number that varies, to choose whom it replaces.
  void Keep(PageId page, BlockMode mode, uint64_t turn) {
    const std::span<Slot> set = SetOf(page);
    const auto free = std::ranges::find(set, BlockMode::kNull, &Slot::mode);
    (free != set.end() ? *free : set[turn % kWays]) = {page.segment, page.block, mode};
  }

  bool Has(PageId page) const { return Find(page) != nullptr; }

  BlockMode Take(PageId page) {
    Slot* slot = Find(page);
    return slot == nullptr ? BlockMode::kNull : std::exchange(slot->mode, BlockMode::kNull);
  }

  void Forget(uint64_t segment, uint32_t partition) {
    for (std::size_t set = partition; set < slots_.size() / kWays; set += kPartitions) {
      for (Slot& slot : slots_.subspan(set * kWays, kWays)) {
        if (slot.segment == segment) {
          slot.mode = BlockMode::kNull;
        }
      }
    }
  }

 private:
  static constexpr std::size_t kWays = 16;
  static constexpr uint32_t kMaxSets = 16'384;

  std::span<Slot> SetOf(PageId page) const {
    return slots_.subspan(std::hash<PageId>{}(page) % (slots_.size() / kWays) * kWays, kWays);
  }

  Slot* Find(PageId page) const {
    for (Slot& slot : SetOf(page)) {
      if (slot.block == page.block && slot.segment == page.segment &&
          slot.mode != BlockMode::kNull) {
        return &slot;
      }
    }
    return nullptr;
  }

  std::span<Slot> slots_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
