#include "cachefusion/storage/outage.h"

#include <gtest/gtest.h>

#include "cachefusion/storage/test/world.h"

namespace pgquorum::fusion {
namespace {

constexpr uint64_t kTable = 0x500004001;
constexpr uint32_t kPages = 12;

class PatientLatches : public ThreadLatches {
 public:
  using ThreadLatches::ThreadLatches;
  bool AwaitStorage(const Status& /*error*/, int failures) override { return failures < 3; }
};

Status Work(Storage& storage) {
  Status status;
  for (uint32_t block = 0; status.ok() && block < kPages; ++block) {
    status = Fill(storage, {kTable, block}, 'w', 3000);
    status = status.ok() ? storage.FlushRedo(storage.redo().end()) : status;
    status = status.ok() && block % 5 == 4 ? storage.Checkpoint(1) : status;
  }
  return status;
}

TEST(Outage, AFullDiskAtAnyOperationLosesNothing) {
  for (uint64_t operation = 1;; ++operation) {
    MemoryFileSystem fs;
    ASSERT_TRUE(MakeStorage(fs).ok());
    Memory memory(SmallSizes());
    PatientLatches latches(SmallSizes().LatchCount());
    Storage storage(fs, kDir, kInstance, SmallSizes(), memory.get(), latches);
    ASSERT_TRUE(storage.Open(Recover(fs, kDir, kInstance, {}).value().control).ok());
    const uint64_t failing = fs.operations() + operation;
    fs.FailAt(failing, MemoryFault::kNoSpace);
    const Status status = Work(storage);
    ASSERT_FALSE(storage.broken()) << operation << ": " << status.ToString();
    ASSERT_TRUE(status.ok() || Work(storage).ok()) << operation;  // old redo was not removed
    if (fs.operations() < failing) {
      EXPECT_GT(operation, 50U);
      return;
    }
    Random random(operation);
    fs.PowerCycle(random, MemoryLoss::kAll);
    Life life(fs);
    ASSERT_TRUE(life.status.ok()) << operation << ": " << life.status.ToString();
    for (uint32_t block = 0; block < kPages; ++block) {
      const PageGuard page =
          life.storage.pages().Fetch({kTable, block}, LatchMode::kShared).value();
      ASSERT_EQ(page.page()[1000], 'w') << operation;
    }
  }
}

TEST(Outage, AnEmptyMountPointIsNoEmptyStorage) {
  MemoryFileSystem fs;
  ASSERT_TRUE(fs.MakeDirectory(kDir).ok() && fs.MakeDirectory("shared2").ok());
  MountedFiles mounted(fs, kDir);
  SegmentStore segments(mounted, kDir);
  PageRoom page = {};
  EXPECT_TRUE(IsOutage(segments.Read({kTable, 0}, page.bytes).status()));
  EXPECT_TRUE(IsOutage(segments.Write({kTable, 0}, page.bytes)));
  EXPECT_TRUE(IsOutage(segments.List().status()));
  EXPECT_TRUE(IsOutage(WriteAtomically(mounted, kDir, "file", "")));
  EXPECT_EQ(fs.List(kDir).value(), std::vector<std::string>());
  EXPECT_TRUE(WriteAtomically(mounted, "shared2", "file", "").ok());

  ASSERT_TRUE(MakeStorage(fs).ok());
  EXPECT_EQ(segments.Read({kTable, 0}, page.bytes).value(), PageCheck::kEmpty);
}

}  // namespace
}  // namespace pgquorum::fusion
