// Numbers at any address, lowest byte first. Unrolled, each loop is one instruction.
#pragma once

#include <concepts>
#include <cstddef>
#include <cstdint>

namespace pgquorum {

template <std::unsigned_integral T>
void StoreLittleEndian(char* to, T value) {
#pragma GCC unroll 8
  for (std::size_t i = 0; i < sizeof(T); ++i) {
    to[i] = static_cast<char>(value >> (8 * i));
  }
}

template <std::unsigned_integral T>
T LoadLittleEndian(const char* from) {
  uint64_t value = 0;
#pragma GCC unroll 8
  for (std::size_t i = 0; i < sizeof(T); ++i) {
    value |= uint64_t{static_cast<unsigned char>(from[i])} << (8 * i);
  }
  return static_cast<T>(value);
}

}  // namespace pgquorum

#include "base/pure.h"
