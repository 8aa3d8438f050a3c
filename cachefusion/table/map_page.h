// A page of a table's map: an entry of one byte for each block, and a trailer.
//
// An entry is the block's room. Once the page has a stamp, the lowest bit says instead that the
// block is all-visible.
#pragma once

#include <cstring>

#include "cachefusion/table/segment_space.h"

namespace pgquorum::fusion {

inline constexpr uint8_t kAllVisibleBit = 1;
inline constexpr std::size_t kMapTrailerOffset = kPageHeaderBytes + kMapEntries;

struct MapTrailer {
  uint64_t stamp;  // the clock when a block was last marked; 0: none ever was
  uint64_t rows;   // on the marked blocks
};
static_assert(kMapTrailerOffset + sizeof(MapTrailer) <= kPageBytes);

inline MapTrailer TrailerOf(const char* map) {
  MapTrailer trailer = {};
  std::memcpy(&trailer, map + kMapTrailerOffset, sizeof(trailer));
  return trailer;
}

inline std::size_t EntryOffset(uint32_t block) {
  return kPageHeaderBytes + (block - SegmentSpace::MapOf(block) - 1);
}

inline uint8_t MapEntryOf(const char* map, uint32_t block) {
  return static_cast<uint8_t>(map[EntryOffset(block)]);
}

// The bits of an entry that are not room.
inline uint8_t VisibilityMask(const char* map) {
  return TrailerOf(map).stamp != 0 ? kAllVisibleBit : 0;
}

}  // namespace pgquorum::fusion

#include "base/pure.h"
