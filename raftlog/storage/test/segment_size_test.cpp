// A program may open its log with another segment size than the one that wrote it.
#include "raftlog/storage/test/store_fixture.h"

#include "base/pure.h"

namespace pgquorum::raft {
namespace {

TEST(SegmentSize, ARecycledSegmentOfASmallerSizeIsNotCut) {
  MemoryFileSystem fs;
  {
    Store store = OpenStore(fs).value();
    for (uint64_t index = 1; index <= 1000; ++index) {
      ASSERT_TRUE(store.Append({MakeEntry(index, 1, std::string(300, 'x'))}).ok());
      if (index % 100 == 0) {
        SnapshotMeta meta = MetaOf(index, 1, "state");
        ASSERT_TRUE(store.snapshots->Save(meta, "state").ok() &&
                    store.log->MarkSnapshot(meta).ok() && store.log->Release(meta.index).ok());
      }
    }
    ASSERT_GT(store.log->stats().segments_recycled, 1U);
  }
  LogStoreOptions larger = SmallSegments();
  larger.segment_bytes *= 2;
  for (int start = 0; start < 2; ++start) {
    const Result<Store> store = OpenStore(fs, kDir, kNode, larger);
    ASSERT_TRUE(store.ok()) << store.status().ToString();
    EXPECT_EQ(store.value().log->recovered().last, Index(1000));
  }
}

}  // namespace
}  // namespace pgquorum::raft
