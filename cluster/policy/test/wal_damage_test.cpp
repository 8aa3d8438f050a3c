#include "cluster/policy/wal_damage.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstring>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/random.h"

namespace pgquorum::consensus {
namespace {

constexpr uint64_t kSmallSegment = 4 * kWalPageSize;
constexpr uint64_t kSector = 512;

// Records of the given lengths from `first` on, over `former` content. Page headers are left out.
class WrittenWal {
 public:
  struct Record {
    uint64_t end_of_previous;
    std::vector<uint64_t> bytes;  // the position of each
  };

  WrittenWal(uint64_t first, const std::vector<uint32_t>& lengths, uint64_t seed = 1)
      : content(4 * kSmallSegment, '\0'), at_(first) {
    Random random(seed);
    uint64_t previous = first - 64;
    for (const uint32_t length : lengths) {
      std::string body(length - 24, '\0');
      for (char& byte : body) {
        byte = static_cast<char>(random.Between(1, 255));
      }
      ByteWriter header;
      header.U32(length);
      header.U32(741);
      header.U64(previous);
      header.U32(0x100);
      header.U32(Crc32c(header.data(), Crc32c(body)));
      Append(header.data() + body);
      previous = records.back().bytes.front();
    }
  }

  bool IsDamagedAt(const Record& record) const {
    return HasDamagedRecordAt(failover::Lsn(record.end_of_previous), kSmallSegment,
                              [this](failover::Lsn page, char* bytes) {
                                const bool there = page.value() < content.size();
                                if (there) {
                                  std::memcpy(bytes, &content[page.value()], kWalPageSize);
                                }
                                return there;
                              });
  }

  // As after a flip that lowers the segment number in its pointer to the previous record.
  bool LooksRecycled(const Record& record) const {
    const uint64_t previous = ByteReader(content.substr(record.bytes[8], 8)).U64();
    return previous <= record.end_of_previous - kSmallSegment;
  }

  void Flip(uint64_t at, unsigned bit) {
    content[at] = static_cast<char>(static_cast<unsigned char>(content[at]) ^ (1U << bit));
  }

  std::string content;
  std::vector<Record> records;

 private:
  void Append(const std::string& bytes) {
    records.push_back({at_, {}});
    for (const char byte : bytes) {
      if (at_ % kWalPageSize == 0) {
        at_ += at_ % kSmallSegment == 0 ? 40 : 24;
      }
      records.back().bytes.push_back(at_);
      content[at_++] = byte;
    }
    at_ = (at_ + 7) / 8 * 8;
  }

  uint64_t at_;
};

TEST(WalDamage, AFlippedBitIsFoundAnywhereInARecord) {
  // Within a page, and before, across and at the begin of a page and of a segment.
  for (const uint64_t border : {kSmallSegment + kWalPageSize, 2 * kSmallSegment}) {
    for (const uint64_t before : {0U, 8U, 16U, 64U, 104U, 112U, 1000U}) {
      WrittenWal wal(border - before, {101, 50});
      for (const uint64_t at : wal.records[0].bytes) {
        for (unsigned bit = 0; bit < 8; ++bit) {
          wal.Flip(at, bit);
          ASSERT_NE(wal.IsDamagedAt(wal.records[0]), wal.LooksRecycled(wal.records[0])) << at;
          wal.Flip(at, bit);
        }
      }
    }
  }
}

TEST(WalDamage, TheLastRecordMayBeTorn) {
  WrittenWal wal(kSmallSegment + 800, {101});
  wal.Flip(wal.records[0].bytes.back(), 0);
  EXPECT_FALSE(wal.IsDamagedAt(wal.records[0]));
}

// A power loss may keep later sectors and lose an earlier one.
TEST(WalDamage, ALostSectorIsTheEnd) {
  Random random(7);
  std::vector<uint32_t> lengths(200);
  for (uint32_t& length : lengths) {
    length = static_cast<uint32_t>(random.Between(26, 400));
  }
  const WrittenWal whole(kSmallSegment + 40, lengths);
  const std::string zeros(whole.content.size(), '\0');
  const std::string recycled = WrittenWal(40, lengths, 2).content;
  for (const WrittenWal::Record& record : whole.records) {
    // The sector has its former content from the record's begin on, or in full.
    for (const uint64_t from : {record.bytes.front(), record.bytes.back() / kSector * kSector}) {
      for (const std::string* former : {&zeros, &recycled}) {
        WrittenWal torn = WrittenWal(kSmallSegment + 40, {});
        torn.content = whole.content;
        const uint64_t size = kSector - from % kSector;
        torn.content.replace(from, size, *former, from - kSmallSegment, size);
        const bool intact = std::ranges::all_of(
            record.bytes, [&](uint64_t at) { return torn.content[at] == whole.content[at]; });
        ASSERT_TRUE(intact || !torn.IsDamagedAt(record)) << from;
      }
    }
  }
}

TEST(WalDamage, ALostSectorMayHaveHeldOneBit) {
  WrittenWal wal(kSmallSegment + kSector - 8, {64, 50});
  // As if the record had no transaction id: its length is then the only bit in the first sector.
  wal.content.replace(kSmallSegment + kSector - 4, 4, 4, '\0');
  const std::string_view record = std::string_view(wal.content).substr(wal.records[0].bytes[0], 64);
  ByteWriter checksum;
  checksum.U32(Crc32c(record.substr(0, 20), Crc32c(record.substr(24))));
  wal.content.replace(wal.records[0].bytes[20], 4, checksum.data());
  ASSERT_TRUE(wal.IsDamagedAt(wal.records[0]));
  wal.Flip(wal.records[0].bytes[0], 6);
  EXPECT_FALSE(wal.IsDamagedAt(wal.records[0]));
}

TEST(WalDamage, SoundRecordsOfARecycledSegmentAreTheEnd) {
  const WrittenWal old(kSmallSegment + 800, {101, 50, 70});
  WrittenWal wal(2 * kSmallSegment + 800, {101, 50, 70});
  wal.content.replace(2 * kSmallSegment, kSmallSegment, old.content, kSmallSegment, kSmallSegment);
  EXPECT_FALSE(wal.IsDamagedAt(wal.records[0]));
  EXPECT_FALSE(wal.IsDamagedAt(wal.records[1]));
}

}  // namespace
}  // namespace pgquorum::consensus
