// The grants of pages that have no frame and whose version is on disk: those that were evicted, or
// granted with their extent. The directory names this instance, so such a page is read without a
// message. The service takes a grant away before it tells the protocol that the page is gone.
//
// A set-associative table of extents in shared memory. A full set forgets one extent, which costs
// a request. A grant moves between here and a frame under the latch of its page's partition.
#pragma once

#include <atomic>
#include <cstdint>
#include <span>

#include "cachefusion/grd/extent.h"
#include "cachefusion/storage/latches.h"

namespace pgquorum::fusion {

class RetainedGrants {
 public:
  struct Slot {
    PageId first;
    PageSet held;       // none: the slot is free
    PageSet exclusive;  // of these
  };
  struct Shared {
    std::atomic<bool> suspended;
    std::atomic<uint32_t> turn;  // whom a full set forgets
  };

  // For data of 512 times the cache.
  static constexpr std::size_t SlotsFor(uint32_t frames) { return std::size_t{frames} * 4; }

  RetainedGrants(Shared& shared, std::span<Slot> slots, Latches& latches)
      : shared_(shared), slots_(slots), latches_(latches) {}

  // Never lowers a grant.
  void Keep(PageId page, BlockMode mode);
  BlockMode Take(PageId page);
  // The pages of its extent that have at least `mode`.
  PageSet Held(PageId page, BlockMode mode) const;
  // Lowers all grants of its extent to Shared or Null; returns the pages that had one.
  PageSet Lower(PageId page, BlockMode keep);
  void Forget(uint64_t segment);
  // Forgets all, and keeps none until Resume().
  void Suspend();
  void Resume() { shared_.suspended.store(false); }

 private:
  static constexpr std::size_t kWays = 8;

  std::size_t SetOf(PageId page) const;
  LatchHold Latch(std::size_t set) const;
  std::span<Slot> Slots(std::size_t set) const { return slots_.subspan(set * kWays, kWays); }
  Slot* Find(std::size_t set, PageId page) const;
  template <typename F>
  void ForgetIf(F matches);

  Shared& shared_;
  std::span<Slot> slots_;
  Latches& latches_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
