// The all-visible map: pages that hold nothing but committed rows which nobody has removed. VACUUM
// skips them, and an index-only scan does not read them (docs/design/0047).
//
// Such a page has a flag, and a bit in its entry of the space map; both change in one record. So a
// writer needs the map only if it finds the flag. Latches: the map, then the page.
#pragma once

#include <bitset>
#include <cstdint>
#include <span>

#include "cachefusion/table/segment_space.h"
#include "cachefusion/tx/visibility.h"

namespace pgquorum::fusion {

// What one page of the map said at one moment.
struct MarkedPages {
  std::bitset<kMapEntries> entries;
  uint64_t rows = 0;  // on them

  bool Has(uint32_t block) const { return entries[block - SegmentSpace::MapOf(block) - 1]; }
};

// The caller holds no latch.
class VisibilityMap {
 public:
  VisibilityMap(Storage& storage, uint64_t segment) : storage_(storage), segment_(segment) {}

  // Exclusively and unmarked: for every change but row locks and stamps.
  Result<PageGuard> FetchForChange(uint32_t block);
  // The same for two, which may be one. The lower block comes first.
  Status FetchForChange(uint32_t one, uint32_t other, std::span<PageGuard, 2> guards);

  // Marks a page that VACUUM has stamped, if it qualifies and Storage::EnableVisibilityMap() has
  // been called. Returns whether it is marked.
  Result<bool> Mark(uint32_t block, Visibility& visibility);
  // Whether the snapshot sees the row of every index entry for the block that it has read by now.
  Result<bool> IsAllVisible(uint32_t block, Scn snapshot);
  Result<MarkedPages> Read(uint32_t map);
  // False if the map and the page contradict each other.
  Result<bool> Verify(uint32_t block, Visibility& visibility);

 private:
  Status FetchWithMap(uint32_t block, LatchMode mode, PageGuard& map, PageGuard& page);

  Storage& storage_;
  uint64_t segment_;
};

}  // namespace pgquorum::fusion

#include "base/pure.h"
