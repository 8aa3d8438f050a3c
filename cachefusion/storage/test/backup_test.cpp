// A backup is made step by step while pages change, are written, and segments come and go; what a
// recovery of the copy finds must be the state at the cut, page by page.
#include "cachefusion/storage/backup.h"

#include <gtest/gtest.h>

#include <map>

#include "base/random.h"
#include "base/storage/errors.h"
#include "cachefusion/storage/test/world.h"

namespace pgquorum::fusion {
namespace {

constexpr char kCopy[] = "copy";
constexpr uint64_t kCopyId = 0xC0B1;
constexpr uint64_t kSegments = 4;  // 100 …
constexpr uint32_t kBlocks = 30;

using Content = std::map<PageId, char>;  // '\0' and what is missing: empty

// '\0': nobody has formatted the page.
char Read(Storage& storage, PageId id) {
  Result<PageGuard> guard = storage.pages().Fetch(id, LatchMode::kShared);
  EXPECT_TRUE(guard.ok()) << guard.status().ToString();
  return guard.ok() && guard.value().formatted() ? guard.value().page()[1000] : '\0';
}

class World {
 public:
  explicit World(uint64_t seed) : random(seed) {
    EXPECT_TRUE(MakeStorage(fs).ok());
    EXPECT_TRUE(fs.MakeDirectory(kCopy).ok());
    life = std::make_unique<Life>(fs);
    EXPECT_TRUE(life->status.ok());
  }

  void Change() {
    uint64_t segment = 100 + random.Below(kSegments);
    uint64_t dice = random.Below(100);
    if (dice < 3) {
      ASSERT_TRUE(life->storage.RemoveSegment(segment).ok());
      std::erase_if(content, [&](const auto& page) { return page.first.segment == segment; });
    } else if (dice < 6) {
      ASSERT_TRUE(life->storage.Checkpoint(1).ok());
    } else {
      PageId id{segment, static_cast<uint32_t>(random.Below(kBlocks))};
      char fill = static_cast<char>(random.Between('a', 'z'));
      ASSERT_TRUE(Fill(life->storage, id, fill).ok());
      content[id] = fill;
    }
  }
  void ChangeSome(uint64_t most) {
    for (uint64_t n = random.Below(most); n > 0; --n) {
      Change();
    }
  }

  MemoryFileSystem fs;
  Random random;
  std::unique_ptr<Life> life;
  Content content;
  BackupCounters counters = {};
};

StorageBackup Backup(World& world) {
  return StorageBackup(world.fs, world.life->storage, kDir, kCopy, kInstance,
                       SmallSizes().redo_file_bytes, world.counters);
}

StorageIdentity CopyIdentity() {
  StorageIdentity identity;
  identity.storage_id = kCopyId;
  identity.system_identifier = 42;
  identity.catalog_position = 7;
  return identity;
}

// `between` runs between any two steps.
template <typename F, typename G>
Status Make(StorageBackup& backup, F between, G at_cut) {
  Status status = backup.Begin(kCopyId).status();
  for (int half = 0; half < 2 && status.ok(); ++half) {
    for (bool more = true; more && status.ok();) {
      between();
      Result<bool> step = backup.Step();
      status = step.status();
      more = step.ok() && step.value();
    }
    if (half == 0 && status.ok()) {
      between();
      status = backup.Cut(at_cut).status();
    }
  }
  return status.ok() ? backup.Finish(CopyIdentity()) : status;
}

void ExpectCopy(World& world, const Content& expected) {
  Life copy(world.fs, SmallSizes(), kCopy);
  ASSERT_TRUE(copy.status.ok()) << copy.status.ToString();
  for (uint64_t segment = 100; segment < 100 + kSegments; ++segment) {
    for (uint32_t block = 0; block < kBlocks; ++block) {
      PageId id{segment, block};
      auto found = expected.find(id);
      ASSERT_EQ(Read(copy.storage, id), found == expected.end() ? '\0' : found->second)
          << segment << "/" << block;
    }
  }
}

TEST(Backup, HasTheControlFilesOfFormerInstances) {
  World world(1);
  const InstanceId former(2);
  ControlState control;
  control.next_transaction = 77;
  ASSERT_TRUE(ReplaceControl(world.fs, kDir, former, control).ok());
  ASSERT_TRUE(world.fs.Open(JoinPath(kDir, SegmentFileName(2, 0)), OpenMode::kCreate).ok());
  StorageBackup backup = Backup(world);
  ASSERT_TRUE(Make(
                  backup, [] {}, [] {})
                  .ok());
  EXPECT_EQ(ReadControl(world.fs, kCopy, former).value().next_transaction, 77U);

  // Release 0.3.0 left them out.
  ASSERT_TRUE(world.fs.Remove(JoinPath(kCopy, ControlName(former))).ok());
  ASSERT_TRUE(world.fs.Open(JoinPath(kCopy, SegmentFileName(2, 0)), OpenMode::kOpenOrCreate).ok());
  ExpectCopy(world, world.content);
}

TEST(Backup, IsTheStateAtTheCut) {
  for (uint64_t seed = 1; seed <= 100; ++seed) {
    SCOPED_TRACE(seed);
    World world(seed);
    for (int i = 0; i < 60; ++i) {
      world.Change();
    }
    Content at_cut;
    {
      StorageBackup backup = Backup(world);
      Status made = Make(
          backup, [&] { world.ChangeSome(20); }, [&] { at_cut = world.content; });
      ASSERT_TRUE(made.ok()) << made.ToString();
    }
    world.ChangeSome(20);
    // Only what the backup made durable is there.
    world.fs.PowerCycle(world.random, MemoryLoss::kAll);
    ExpectCopy(world, at_cut);
  }
}

TEST(Backup, KeepsTheRedoThatItNeedsAndNoMore) {
  World world(1);
  auto files = [&] {
    std::size_t count = 0;
    std::vector<std::string> names = world.fs.List(kDir).value();
    for (const std::string& name : names) {
      count += ParseRedoFileName(name) ? 1 : 0;
    }
    return count;
  };
  auto write = [&] {
    for (int i = 0; i < 300; ++i) {
      ASSERT_TRUE(Fill(world.life->storage, {100, 0}, static_cast<char>('a' + i % 26)).ok());
    }
    ASSERT_TRUE(world.life->storage.Checkpoint(1).ok());
  };
  write();
  ASSERT_EQ(files(), 1u);
  {
    StorageBackup backup = Backup(world);
    ASSERT_TRUE(backup.Begin(kCopyId).ok());
    StorageBackup second = Backup(world);
    EXPECT_EQ(second.Begin(kCopyId).status().sqlstate(), kErrInUse);
    write();
    EXPECT_GT(files(), 2u);  // held
    ASSERT_TRUE(backup.Step().ok());
    ASSERT_TRUE(world.life->storage.Checkpoint(1).ok());
    EXPECT_LE(files(), 2u);  // copied
    write();
    EXPECT_GT(files(), 2u);
  }
  // A backup that was given up holds nothing.
  ASSERT_TRUE(world.life->storage.Checkpoint(1).ok());
  EXPECT_EQ(files(), 1u);
}

TEST(Backup, NeverLooksWholeBeforeItIs) {
  int failed = 0;
  for (uint64_t operation = 1;; ++operation) {
    SCOPED_TRACE(operation);
    World world(7);
    for (int i = 0; i < 40; ++i) {
      world.Change();
    }
    ASSERT_TRUE(world.life->storage.Checkpoint(1).ok());
    ASSERT_TRUE(Fill(world.life->storage, {100, 1}, 'x').ok());
    world.content[{100, 1}] = 'x';
    ASSERT_TRUE(world.life->storage.FlushRedo(world.life->storage.redo().end()).ok());
    world.fs.FailAt(world.fs.operations() + operation,
                    operation % 2 == 0 ? MemoryFault::kNoSpace : MemoryFault::kCrash);
    Status made;
    {
      StorageBackup backup = Backup(world);
      made = Make(
          backup, [] {}, [] {});
    }
    world.fs.PowerCycle(world.random, MemoryLoss::kAll);
    if (made.ok()) {
      ExpectCopy(world, world.content);
      break;
    }
    ++failed;
    EXPECT_EQ(ReadIdentity(world.fs, kCopy).status().sqlstate(), kErrFileMissing);
  }
  EXPECT_GT(failed, 10);
}

TEST(Backup, FindsDamagedPages) {
  World world(3);
  ASSERT_TRUE(Fill(world.life->storage, {100, 5}, 'x').ok());
  ASSERT_TRUE(world.life->storage.Checkpoint(1).ok());
  world.fs.FlipBit(JoinPath(kDir, SegmentFileName(100, 0)), (5 * kPageBytes + 1000) * 8);
  StorageBackup backup = Backup(world);
  Status made = Make(
      backup, [] {}, [] {});
  EXPECT_EQ(made.sqlstate(), kErrDamaged);
  EXPECT_EQ(world.counters.read_again.load(), 1u);
}

}  // namespace
}  // namespace pgquorum::fusion
