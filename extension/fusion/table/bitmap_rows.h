// The rows that a page of a bitmap stands for.
#pragma once

#include <algorithm>

#include "extension/fusion/table/table_am.h"
#include "pgcommon/compat_access.h"

namespace pgquorum::fusion::server {

// The slots of the versions that the bitmap's entries stand for, ascending; returns how many.
inline int MembersOf(const char* page, const compat::BitmapPage& wanted, OffsetNumber* slots) {
  int count = 0;
  for (int i = 0; i < wanted.ntuples && wanted.offsets[i] <= SlotCount(page); ++i) {
    const HotChain chain(page, wanted.offsets[i]);
    for (const SlotNumber slot : chain.members()) {
      if (count < kMaxSlots) {
        slots[count++] = slot;
      }
    }
  }
  std::sort(slots, slots + count);
  return static_cast<int>(std::unique(slots, slots + count) - slots);
}

}  // namespace pgquorum::fusion::server
