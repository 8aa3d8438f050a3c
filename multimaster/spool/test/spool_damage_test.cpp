// What a start makes of damaged and missing segments, with either half kept.
#include "multimaster/spool/test/spool_fixture.h"

namespace pgquorum::replication {
namespace {

constexpr uint64_t kFilled = 1500;

std::unique_ptr<Spool> OpenKeeping(FileSystem& fs, bool behind) {
  SpoolOptions options = SmallSegments();
  options.keep_behind_damage = behind;
  Result<std::unique_ptr<Spool>> opened = Spool::Open(fs, kDir, kGroup, kOwn, options, {});
  EXPECT_TRUE(opened.ok()) << opened.status().ToString();
  return std::move(opened).value();
}

// Returns the first sequences of the segments.
std::vector<uint64_t> FillSegments(MemoryFileSystem& fs) {
  std::unique_ptr<Spool> spool = OpenKeeping(fs, false);
  Fill(*spool, kOwn, 1, kFilled - 1);
  Fill(*spool, kOwn, kFilled, kFilled);  // vouches for the others
  std::vector<uint64_t> firsts;
  const std::vector<std::string> names = fs.List(kDir).value();
  for (const std::string& name : names) {
    if (std::optional<SpoolSegment> segment = ParseSpoolSegmentName(name)) {
      firsts.push_back(segment->first);
    }
  }
  return firsts;
}

std::string PathOf(uint64_t first) {
  return JoinPath(kDir, SpoolSegmentName({kOwn, first}));
}

// The damage is reported once, and the spool then holds `from` to `to` and takes more.
void ExpectRepaired(MemoryFileSystem& fs, bool behind, uint64_t damaged, uint64_t from,
                    uint64_t to) {
  std::unique_ptr<Spool> spool = OpenKeeping(fs, behind);
  ASSERT_EQ(spool->damage().size(), 1U);
  EXPECT_EQ(spool->damage()[0].file, SpoolSegmentName({kOwn, damaged}));
  ASSERT_EQ(spool->index().Of(kOwn).durable, to);
  Fill(*spool, kOwn, to + 1, to + 1);
  spool.reset();
  spool = OpenKeeping(fs, behind);
  EXPECT_TRUE(spool->damage().empty());
  EXPECT_EQ(CheckAll(*spool, kOwn, from), to + 2 - from);
  EXPECT_TRUE(from == 1 || !spool->index().CanServe(kOwn, from - 1));
}

TEST(SpoolDamage, WhatLiesBehindAFlippedBitIsKept) {
  constexpr uint64_t kSoundInFront = 3;
  for (std::size_t segment = 0; segment < 4; ++segment) {
    for (const uint64_t byte : {0, 8, 40}) {  // checksum, sequence, payload
      MemoryFileSystem fs;
      const uint64_t first = FillSegments(fs).at(segment);
      fs.FlipBit(PathOf(first),
                 8 * (kSpoolHeaderBytes + kSoundInFront * LogRecordBytes(100) + byte));
      ExpectRepaired(fs, true, first, first + kSoundInFront + 1, kFilled);
    }
  }
}

TEST(SpoolDamage, ADamagedHeaderLosesNothing) {
  for (std::size_t segment = 0; segment < 4; ++segment) {
    MemoryFileSystem fs;
    const uint64_t first = FillSegments(fs).at(segment);
    fs.FlipBit(PathOf(first), 3);
    ExpectRepaired(fs, true, first, 1, kFilled);
  }
}

TEST(SpoolDamage, AMissingOldestSegmentIsNotTakenForTrimmed) {
  for (const bool behind : {false, true}) {
    MemoryFileSystem fs;
    const std::vector<uint64_t> firsts = FillSegments(fs);
    ASSERT_TRUE(fs.Remove(PathOf(1)).ok());
    ExpectRepaired(fs, behind, 1, behind ? firsts[1] : 1, behind ? kFilled : 0);
  }
}

TEST(SpoolDamage, WhatLiesBehindAMissingSegmentIsKept) {
  MemoryFileSystem fs;
  const std::vector<uint64_t> firsts = FillSegments(fs);
  ASSERT_TRUE(fs.Remove(PathOf(firsts[1])).ok());
  ExpectRepaired(fs, true, 1, firsts[2], kFilled);
}

TEST(SpoolDamage, AMissingNewestSegmentIsNotTakenForUnwritten) {
  for (const bool behind : {false, true}) {
    MemoryFileSystem fs;
    const uint64_t newest = FillSegments(fs).back();
    ASSERT_TRUE(fs.Remove(PathOf(newest)).ok());
    ExpectRepaired(fs, behind, newest, 1, newest - 1);
  }
}

TEST(SpoolDamage, ASpoolWithoutItsRangeOpensWhole) {
  MemoryFileSystem fs;
  const SpoolRange range{kOwn, 1, FillSegments(fs).back()};
  EXPECT_EQ(ParseSpoolRangeName(SpoolRangeName(range)), range);
  ASSERT_TRUE(fs.Remove(JoinPath(kDir, SpoolRangeName(range))).ok());
  std::unique_ptr<Spool> spool = OpenKeeping(fs, true);
  EXPECT_TRUE(spool->damage().empty());
  EXPECT_EQ(CheckAll(*spool, kOwn, 1), kFilled);
  EXPECT_EQ(SpoolRangeName({kOwn, 0x2a, 0xf00}),
            "range-00010001-000000000000002a-0000000000000f00");
}

}  // namespace
}  // namespace pgquorum::replication
