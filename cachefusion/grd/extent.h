// An extent: neighbouring pages that share a bucket, and so a master.
#pragma once

#include <bitset>
#include <string>
#include <string_view>

#include "cachefusion/types.h"

namespace pgquorum::fusion {

inline constexpr uint32_t kExtentBlocks = 128;

// Of one extent, by PlaceInExtent().
using PageSet = std::bitset<kExtentBlocks>;

constexpr uint32_t PlaceInExtent(PageId page) {
  return page.block % kExtentBlocks;
}

// The page at `place` of the extent that `page` lies in. The first one names the extent.
constexpr PageId PageOfExtent(PageId page, uint32_t place = 0) {
  return {page.segment, page.block - PlaceInExtent(page) + place};
}

// As Message::data: a bit a page, the lowest first; no bytes for no pages.
inline std::string EncodePageSet(const PageSet& pages) {
  std::string bytes(pages.any() ? kExtentBlocks / 8 : 0, '\0');
  for (std::size_t i = 0; i < bytes.size(); ++i) {
    bytes[i] = static_cast<char>((pages >> 8 * i & PageSet(UINT8_MAX)).to_ulong());
  }
  return bytes;
}

// Bytes of another length name no pages, which is always safe.
inline PageSet DecodePageSet(std::string_view bytes) {
  PageSet pages;
  for (std::size_t i = 0; bytes.size() == kExtentBlocks / 8 && i < bytes.size(); ++i) {
    pages |= PageSet(static_cast<uint8_t>(bytes[i])) << 8 * i;
  }
  return pages;
}

}  // namespace pgquorum::fusion

#include "base/pure.h"
