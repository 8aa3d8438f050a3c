// Buffers are reused to save allocations. One that has grown for an outsized value is not worth
// keeping.
#pragma once

#include <cstddef>
#include <string>

namespace pgquorum {

inline constexpr std::size_t kLargeBufferBytes = std::size_t{4} << 20;

// Frees the buffer, whose contents are no longer needed, if it is large. Returns whether it did.
inline bool ReleaseIfLarge(std::string& buffer) {
  const bool large = buffer.capacity() >= kLargeBufferBytes;
  if (large) {
    std::string().swap(buffer);
  }
  return large;
}

}  // namespace pgquorum

#include "base/pure.h"
