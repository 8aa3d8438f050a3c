// What this library takes of the server's shared memory; the main library asks for it at start.
#pragma once

#include <cstddef>

namespace pgquorum::replication::server {

inline constexpr std::size_t kSpoolStateBytes = 2048;
inline constexpr std::size_t kEntryHintsBytes = (std::size_t{1} << 20) + 1024;
inline constexpr std::size_t kStreamStatusBytes = std::size_t{400} << 10;
inline constexpr std::size_t kClockBytes = 8;
inline constexpr std::size_t kSharedBytes =
    kClockBytes + kSpoolStateBytes + kEntryHintsBytes + kStreamStatusBytes;

}  // namespace pgquorum::replication::server

#include "base/pure.h"
