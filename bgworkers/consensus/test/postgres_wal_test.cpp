#include "bgworkers/consensus/postgres/postgres_wal.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <set>
#include <string>

#include "base/test/scratch.h"

namespace pgquorum::consensus {
namespace {

constexpr uint32_t kSize = 16 << 20;

TEST(PostgresWal, SegmentNumbersFromNames) {
  EXPECT_EQ(SegmentOfName("000000010000000000000001", kSize), 1u);
  EXPECT_EQ(SegmentOfName("0000000A00000002000000FF", kSize), 2u * 256 + 255);
  EXPECT_EQ(SegmentOfName("000000010000000200000003", 1 << 30), 2u * 4 + 3);
  for (const char* other :
       {"00000001000000000000000G", "000000010000000000000100", "00000002.history",
        "000000010000000000000001.partial", "archive_status", ""}) {
    EXPECT_EQ(SegmentOfName(other, kSize), std::nullopt) << other;
  }
}

TEST(PostgresWal, OldestIsTheStartOfTheUnbrokenRow) {
  ScratchDirectory scratch;
  const std::string& root = scratch.path();
  EXPECT_EQ(OldestSegment(root, 5, kSize).status().sqlstate(), "58030");
  std::filesystem::create_directory(root + "/pg_wal");
  EXPECT_EQ(OldestSegment(root, 5, kSize).value(), 6u);
  // 1 is a leftover beyond a gap; 4 is of the timeline before; 9 is made ready for later.
  for (const char* name :
       {"000000010000000000000001", "000000010000000000000003", "000000020000000000000004",
        "000000020000000000000005", "000000010000000000000009", "00000002.history"}) {
    std::ofstream(root + "/pg_wal/" + name) << "x";
  }
  EXPECT_EQ(OldestSegment(root, 5, kSize).value(), 3u);
  EXPECT_EQ(OldestSegment(root, 6, kSize).value(), 3u) << "not made yet";
  EXPECT_EQ(OldestSegment(root, 7, kSize).value(), 8u);
  EXPECT_EQ(OldestSegment(root, 1, kSize).value(), 1u);
}

TEST(PostgresWal, OnlySparesGoToTheNextTimeline) {
  ScratchDirectory scratch;
  const std::string wal = scratch.path() + "/pg_wal/";
  std::filesystem::create_directories(wal + "archive_status");
  const std::set<std::string> kept = {"000000020000000000000005",  // the last with WAL
                                      "000000020000000000000006",  // archived
                                      "000000020000000000000009",  // its new name is taken
                                      "0000000A0000000000000009",        "00000002.history",
                                      "000000020000000000000007.partial"};
  std::set<std::string> expected = kept;
  expected.insert({"archive_status", "0000000A0000000000000007", "0000000A0000000100000000"});
  for (const std::string& name : kept) {
    std::ofstream(wal + name) << "x";
  }
  for (const char* name : {"000000020000000000000007", "000000010000000100000000",
                           "archive_status/000000020000000000000006.done"}) {
    std::ofstream(wal + name) << "x";
  }
  EXPECT_EQ(HandOverSpareSegments(scratch.path(), 5, failover::Timeline(10), kSize).value(), 2);
  std::set<std::string> names;
  for (const auto& entry : std::filesystem::directory_iterator(wal)) {
    names.insert(entry.path().filename());
  }
  EXPECT_EQ(names, expected);
}

}  // namespace
}  // namespace pgquorum::consensus
