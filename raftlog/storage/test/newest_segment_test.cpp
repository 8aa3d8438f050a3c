// Without its newest segment a log would look whole.
#include "base/storage/errors.h"
#include "raftlog/storage/test/store_fixture.h"

#include "base/pure.h"

namespace pgquorum::raft {
namespace {

TEST(NewestSegment, ItsLossIsNotTheEndOfTheLog) {
  MemoryFileSystem fs;
  std::string newest;
  {
    Store store = OpenStore(fs).value();
    for (uint64_t index = 1; index <= 500; ++index) {
      ASSERT_TRUE(store.Append({MakeEntry(index, 1, std::string(300, 'x'))}).ok());
    }
    ASSERT_GT(store.log->stats().segments, 2U);
    newest = JoinPath(kDir, SegmentName(store.log->stats().segments));
  }
  ASSERT_TRUE(OpenStore(fs).ok());
  ASSERT_TRUE(fs.Remove(newest).ok());
  const Status refused = OpenStore(fs).status();
  EXPECT_EQ(refused.sqlstate(), kErrDamaged);
  EXPECT_NE(refused.message().find(newest), std::string::npos);
}

}  // namespace
}  // namespace pgquorum::raft
