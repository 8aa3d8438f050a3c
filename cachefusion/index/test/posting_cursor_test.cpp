#include "cachefusion/index/posting_cursor.h"

#include "cachefusion/index/test/index_fixture.h"

namespace pgquorum::fusion {
namespace {

void ExpectPostings(PostingCursor cursor, std::set<uint64_t> rows, Random& random,
                    uint64_t stride) {
  rows.insert(kNoMoreRows);
  for (uint64_t number = 0; cursor.row() != kNoMoreRows; number += random.Below(stride)) {
    const uint64_t from = PackRow(Row(number));
    ASSERT_TRUE(cursor.Seek(from) || cursor.Load(from).ok());
    ASSERT_EQ(cursor.row(), *rows.lower_bound(from));
  }
}

TEST_F(Index, PostingCursorsFollowTheModel) {
  Create();
  Random random(5);
  std::map<uint64_t, std::set<uint64_t>> lists;
  for (uint64_t row = 0; row < 1000; ++row) {
    for (uint64_t key = 1; key <= 5; ++key) {
      if (random.Chance(1, key)) {
        Insert(Prefix(Text(key)), row);
        lists[key].insert(PackRow(Row(row)));
      }
    }
  }
  std::set<uint64_t> either = lists[2];
  either.insert(lists[4].begin(), lists[4].end());
  const KeyFilter filter = [](std::string_view key) -> Result<KeyMatch> {
    if (key == Prefix(Text(3))) {
      return KeyMatch::kNo;
    }
    return key == Prefix(Text(5)) ? KeyMatch::kEnd : KeyMatch::kYes;
  };
  for (const uint64_t stride : {2U, 400U}) {
    for (uint64_t key = 0; key <= 6; ++key) {
      ExpectPostings({S().tree, Prefix(Text(key))}, lists[key], random, stride);
    }
    for (const std::size_t max_rows : {2U, 50U, 5000U}) {
      ExpectPostings({S().tree, Prefix(Text(2)), filter, max_rows}, either, random, stride);
    }
  }
}

}  // namespace
}  // namespace pgquorum::fusion
