#include "cachefusion/service/dead_redo.h"

#include "cachefusion/storage/test/world.h"

namespace pgquorum::fusion {
namespace {

TEST(DeadRedo, AGapIsAnErrorUnlessItsSegmentIsBeingRemoved) {
  constexpr PageId kPage = {0x500004001, 0};
  MemoryFileSystem fs;
  ASSERT_TRUE(MakeStorage(fs).ok());
  Life life(fs);
  Storage& storage = life.storage;
  ASSERT_TRUE(Fill(storage, kPage, 'a').ok() && storage.Checkpoint(1).ok() &&
              Fill(storage, kPage, 'b').ok() && storage.FlushRedo(storage.redo().end()).ok());
  fs.Overwrite(JoinPath(kDir, SegmentFileName(kPage.segment, 0)), 0, std::string(kPageBytes, '\0'));
  const StorageFiles files = {fs, kDir, SmallSizes().redo_file_bytes};
  DeadRedo redo(storage, files);
  redo.BeginScan(kInstance, storage.redo().incarnation());
  while (redo.scanning()) {
    ASSERT_TRUE(redo.ContinueScan().ok());
  }
  EXPECT_EQ(redo.Replay(kPage, {}).status().sqlstate(), "RX320");

  ASSERT_TRUE(fs.Open(JoinPath(kDir, RemovalName(kPage.segment)), OpenMode::kOpenOrCreate).ok());
  const Result<DeadRedo::Replayed> replayed = redo.Replay(kPage, {});
  ASSERT_TRUE(replayed.ok());
  EXPECT_EQ(replayed.value().psn, Psn(2));
}

}  // namespace
}  // namespace pgquorum::fusion
