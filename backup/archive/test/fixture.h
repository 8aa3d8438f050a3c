#pragma once

#include <cstdint>
#include <string>

#include "backup/archive/policy.h"

namespace pgquorum::archive {

inline constexpr uint64_t kSize = uint64_t{16} << 20;

inline Lsn At(uint64_t segment, uint64_t offset = 0) {
  return Lsn(segment * kSize + offset);
}

inline std::string Segment(uint32_t timeline, uint64_t segment) {
  return SegmentFileName({{}, Timeline(timeline), Lsn()}, At(segment), kSize);
}

}  // namespace pgquorum::archive
