#include "cluster/policy/cache_policy.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace pgquorum::caches {
namespace {

void AddBlocks(PrewarmRound& round, std::size_t count, Residence residence, uint8_t usage = 1,
               uint32_t database = 5) {
  for (uint32_t number = 0; number < count; ++number) {
    round.Add({database, 1663, 16384, 0, number, usage}, residence);
  }
}

TEST(CachePolicy, OnlyWholeMessagesAreDecoded) {
  const RowCounts counts = {{7, 1234, 1}, {{5, 16384, int64_t{1} << 40, 2, 3, 4}}};
  const Slice slice = {kSliceBuffers, {{5, 1663, 16384, 2, 99, 5}}};
  EXPECT_EQ(DecodeRowCounts(Encode(counts)).value().tables, counts.tables);
  EXPECT_EQ(DecodeStamp(Encode(counts.stamp)), counts.stamp);
  EXPECT_EQ(DecodeSlice(Encode(slice)).value().blocks, slice.blocks);
  EXPECT_EQ(DecodeSliceRequest(SliceRequest(9)), 9U);
  EXPECT_EQ(DecodeStamp(""), CountsStamp());
  EXPECT_FALSE(DecodeSliceRequest(kRowCountsTopic));
  for (std::size_t size = 0; size < Encode(slice).size(); ++size) {
    EXPECT_FALSE(DecodeRowCounts(Encode(counts).substr(0, size)));
    EXPECT_FALSE(DecodeSlice(Encode(slice).substr(0, size)));
  }
}

TEST(CachePolicy, ALaterPrimarysCountsAreNewerWhateverItsClockSays) {
  EXPECT_GT((CountsStamp{8, 1, 0}), (CountsStamp{7, 1000, 9}));
}

TEST(CachePolicy, TheBusiestTablesFitIntoOneMessage) {
  RowCounts counts = {{}, std::vector<TableCounts>(kMaxTables + 10, {5, 1, 1000, 1, 0, 0})};
  const TableCounts busy = {5, 2, 0, 0, 50, 0};
  counts.tables.push_back(busy);
  KeepBusiestTables(counts.tables);
  EXPECT_EQ(std::ranges::count(counts.tables, busy), 1);
  EXPECT_LT(Encode(counts).size(), std::size_t{4} << 20);
  EXPECT_TRUE(DecodeRowCounts(Encode(counts)));
  EXPECT_EQ(CountsInterval(kMaxTables), 20 * CountsInterval(0));
}

TEST(CachePolicy, TheHottestBlocksTakeTheSpareBuffersThatHoldNoHotOne) {
  PrewarmRound round(500);
  AddBlocks(round, 400, Residence::kMissing, 1);
  AddBlocks(round, 200, Residence::kMissing, 5);
  AddBlocks(round, 300, Residence::kSpare);
  AddBlocks(round, 1000, Residence::kInUse);
  const std::vector<Block> loads = round.TakeLoads();
  EXPECT_EQ(loads.size(), 200U);
  EXPECT_EQ(std::ranges::count(loads, 5, &Block::usage), 200);
  EXPECT_EQ(round.warmth().hot_blocks, 1900U);
  EXPECT_EQ(round.warmth().cached_blocks, 1300U);
}

TEST(CachePolicy, AStandbyThatUsesAllItsBuffersLoadsNothing) {
  PrewarmRound round(0);
  AddBlocks(round, 1, Residence::kSpare);
  AddBlocks(round, 1000, Residence::kMissing, 5);
  EXPECT_TRUE(round.TakeLoads().empty());
}

TEST(CachePolicy, ARoundIsBoundedAndSkipsDatabasesWithLittleToLoad) {
  PrewarmRound round(UINT32_MAX);
  AddBlocks(round, 10, Residence::kMissing, 5, 6);
  AddBlocks(round, PrewarmRound::kMaxLoads, Residence::kMissing);
  EXPECT_EQ(round.TakeLoads().size(), PrewarmRound::kMaxLoads - 10);
}

}  // namespace
}  // namespace pgquorum::caches
