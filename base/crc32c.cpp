#include "base/crc32c.h"

#include <array>
#include <cstddef>
#include <cstring>

#include "base/pure.h"

namespace pgquorum {
namespace {

constexpr uint32_t kPolynomialReversed = 0x82F63B78;

constexpr std::array<uint32_t, 256> MakeTable() {
  std::array<uint32_t, 256> table{};
  for (uint32_t i = 0; i < 256; ++i) {
    uint32_t crc = i;
    for (int bit = 0; bit < 8; ++bit) {
      crc = (crc >> 1) ^ ((crc & 1) != 0 ? kPolynomialReversed : 0);
    }
    table[i] = crc;
  }
  return table;
}

constexpr std::array<uint32_t, 256> kTable = MakeTable();

uint32_t Portable(const char* data, std::size_t size, uint32_t crc) {
  for (std::size_t i = 0; i < size; ++i) {
    crc = (crc >> 8) ^ kTable[(crc ^ static_cast<unsigned char>(data[i])) & 0xFF];
  }
  return crc;
}

#if defined(__x86_64__)
// The instruction takes three cycles and can begin in each, so three stripes are summed at once.
constexpr std::size_t kStripeBytes = 256;

// What each byte of a checksum becomes behind a stripe of zeros.
using ShiftTable = std::array<std::array<uint32_t, 256>, sizeof(uint32_t)>;

constexpr ShiftTable MakeShiftTable() {
  ShiftTable table{};
  for (uint32_t bit = 0; bit < 32; ++bit) {
    uint32_t crc = uint32_t{1} << bit;
    for (std::size_t i = 0; i < kStripeBytes; ++i) {
      crc = (crc >> 8) ^ kTable[crc & 0xFF];
    }
    for (uint32_t byte = 0; byte < 256; ++byte) {
      table[bit / 8][byte] ^= (byte >> bit % 8 & 1) != 0 ? crc : 0;
    }
  }
  return table;
}

constexpr ShiftTable kShift = MakeShiftTable();

uint64_t BehindStripe(uint64_t crc) {
  return kShift[0][crc & 0xFF] ^ kShift[1][crc >> 8 & 0xFF] ^ kShift[2][crc >> 16 & 0xFF] ^
         kShift[3][crc >> 24 & 0xFF];
}

uint64_t WordAt(const char* data) {
  uint64_t word;
  std::memcpy(&word, data, sizeof(word));
  return word;
}

// Compiled for SSE 4.2 and chosen at run time, so that one binary runs on every x86-64.
__attribute__((target("sse4.2"))) uint32_t Hardware(const char* data, std::size_t size,
                                                    uint32_t crc) {
  uint64_t wide = crc;
  for (; size >= 3 * kStripeBytes; data += 3 * kStripeBytes, size -= 3 * kStripeBytes) {
    uint64_t second = 0;
    uint64_t third = 0;
    for (std::size_t at = 0; at < kStripeBytes; at += sizeof(uint64_t)) {
      wide = __builtin_ia32_crc32di(wide, WordAt(data + at));
      second = __builtin_ia32_crc32di(second, WordAt(data + kStripeBytes + at));
      third = __builtin_ia32_crc32di(third, WordAt(data + 2 * kStripeBytes + at));
    }
    wide = BehindStripe(BehindStripe(wide) ^ second) ^ third;
  }
  while (size >= sizeof(uint64_t)) {
    wide = __builtin_ia32_crc32di(wide, WordAt(data));
    data += sizeof(uint64_t);
    size -= sizeof(uint64_t);
  }
  crc = static_cast<uint32_t>(wide);
  for (; size > 0; --size, ++data) {
    crc = __builtin_ia32_crc32qi(crc, static_cast<unsigned char>(*data));
  }
  return crc;
}
#endif

}  // namespace

uint32_t Crc32c(std::string_view data, uint32_t seed) {
  uint32_t crc = ~seed;
#if defined(__x86_64__)
  static const bool has_sse42 = __builtin_cpu_supports("sse4.2") != 0;
  if (has_sse42) {
    return ~Hardware(data.data(), data.size(), crc);
  }
#endif
  return ~Portable(data.data(), data.size(), crc);
}

}  // namespace pgquorum
