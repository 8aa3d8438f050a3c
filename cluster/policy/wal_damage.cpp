#include "cluster/policy/wal_damage.h"

#include <algorithm>
#include <bit>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/crc32c.h"

#include "base/pure.h"

namespace pgquorum::consensus {
namespace {

// As in PostgreSQL's xlog_internal.h and xlogrecord.h, on a little-endian machine of 64 bits.
constexpr uint64_t kShortPageHeader = 24;
constexpr uint64_t kLongPageHeader = 40;
constexpr uint32_t kRecordHeader = 24;
constexpr uint64_t kPreviousAt = 8;
constexpr std::size_t kChecksumAt = 20;
constexpr uint64_t kAlignment = 8;

constexpr uint64_t kSectorSize = 512;
// Random bytes of this length are one bit away from a given checksum with a chance of 1 in 512.
constexpr uint32_t kLongestJudged = 1 << 20;

// The WAL without its page headers, which no checksum covers. Offsets count only the other bytes.
class RecordBytes {
 public:
  RecordBytes(uint64_t segment_size, const WalPageReader& read)
      : segment_size_(segment_size), read_(read) {}

  uint64_t OffsetOf(uint64_t lsn) const {
    const uint64_t page = lsn % segment_size_ / kWalPageSize;
    const uint64_t header = page == 0 ? kLongPageHeader : kShortPageHeader;
    return lsn / segment_size_ * PerSegment() + page * kPerPage +
           std::max(lsn % kWalPageSize, header) - kLongPageHeader;
  }

  uint64_t LsnOf(uint64_t offset) const {
    const uint64_t into = offset % PerSegment() + kLongPageHeader - kShortPageHeader;
    return offset / PerSegment() * segment_size_ + into / kPerPage * kWalPageSize +
           kShortPageHeader + into % kPerPage;
  }

  // From `offset` to the end of its sector; empty if the page is missing.
  std::string_view RestOfSector(uint64_t offset) {
    const uint64_t lsn = LsnOf(offset);
    const uint64_t into = lsn % kWalPageSize;
    if (loaded_ != lsn - into) {
      loaded_ =
          read_(failover::Lsn(lsn - into), page_.data()) ? std::optional(lsn - into) : std::nullopt;
    }
    return loaded_ ? std::string_view(page_).substr(into, kSectorSize - lsn % kSectorSize)
                   : std::string_view();
  }

  // Shorter if a page is missing.
  std::string Read(uint64_t offset, std::size_t size) {
    std::string bytes;
    while (bytes.size() < size) {
      const std::string_view more = RestOfSector(offset + bytes.size());
      if (more.empty()) {
        break;
      }
      bytes += more.substr(0, size - bytes.size());
    }
    return bytes;
  }

 private:
  static constexpr uint64_t kPerPage = kWalPageSize - kShortPageHeader;

  uint64_t PerSegment() const {
    return segment_size_ / kWalPageSize * kPerPage - (kLongPageHeader - kShortPageHeader);
  }

  uint64_t segment_size_;
  const WalPageReader& read_;
  std::optional<uint64_t> loaded_;
  std::string page_ = std::string(kWalPageSize, '\0');
};

// A lost write leaves zeros up to a sector's end, where the record may have had only one bit set.
bool MayLackSector(RecordBytes& wal, uint64_t start, uint32_t length) {
  for (uint64_t at = start; at < start + length;) {
    const std::string_view rest = wal.RestOfSector(at);
    if (rest.find_first_not_of('\0') == std::string_view::npos) {
      return true;
    }
    at += rest.size();
  }
  return false;
}

// A CRC is linear: what one flipped bit does to it depends only on the bit's distance from the end.
bool IsEffectOfOneBit(uint32_t difference, uint64_t bytes) {
  constexpr uint32_t kPolynomial = 0x82F63B78;
  uint32_t effect = 1;
  for (uint64_t bit = 0; bit < 8 * bytes; ++bit) {
    effect = (effect >> 1U) ^ ((effect & 1U) != 0 ? kPolynomial : 0);
    if (effect == difference) {
      return true;
    }
  }
  return std::has_single_bit(difference);  // the bit is in the stored checksum
}

// `length` is a guess, because the flipped bit may be in the stored one.
bool WasWrittenInFull(RecordBytes& wal, uint64_t start, uint32_t length) {
  if (length < kRecordHeader || length > kLongestJudged) {
    return false;
  }
  const uint64_t next = start + (length + kAlignment - 1) / kAlignment * kAlignment;
  const std::string previous = wal.Read(next + kPreviousAt, sizeof(uint64_t));
  if (ByteReader(previous).U64() != wal.LsnOf(start) || MayLackSector(wal, start, length)) {
    return false;
  }
  const std::string bytes = wal.Read(start, length);
  if (bytes.size() != length) {
    return false;
  }
  const std::string_view record = bytes;
  const uint32_t difference =
      Crc32c(record.substr(0, kChecksumAt), Crc32c(record.substr(kRecordHeader))) ^
      ByteReader(record.substr(kChecksumAt)).U32();
  // Without a difference, the damage is in the header of a page.
  return difference == 0 || IsEffectOfOneBit(difference, length - sizeof(uint32_t));
}

}  // namespace

bool HasDamagedRecordAt(failover::Lsn end, uint64_t segment_size, const WalPageReader& read) {
  RecordBytes wal(segment_size, read);
  const uint64_t start = wal.OffsetOf(end.value());
  // A header that points back by a segment or more may be the former content of a recycled file.
  const uint64_t previous = ByteReader(wal.Read(start + kPreviousAt, sizeof(uint64_t))).U64();
  if (previous < end.value() && end.value() - previous >= segment_size) {
    return false;
  }
  const std::string stored = wal.Read(start, sizeof(uint32_t));
  const uint32_t length = ByteReader(stored).U32();
  bool damaged = WasWrittenInFull(wal, start, length);
  for (uint32_t bit = 1; bit != 0 && !damaged; bit <<= 1U) {
    damaged = WasWrittenInFull(wal, start, length ^ bit);
  }
  return damaged;
}

}  // namespace pgquorum::consensus
