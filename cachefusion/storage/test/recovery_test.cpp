// How a recovery reads and writes pages: many at once, and without minding what lies between them.
#include <gtest/gtest.h>

#include "base/storage/errors.h"
#include "cachefusion/storage/test/world.h"

namespace pgquorum::fusion {
namespace {

constexpr uint64_t kChangedSegment = 0x500004001;
constexpr uint32_t kChangedPages = 1100;

struct Requests {
  int reads = 0;
  int writes = 0;
};

class CountedFile : public File {
 public:
  CountedFile(std::unique_ptr<File> file, Requests& requests)
      : file_(std::move(file)), requests_(requests) {}

  Result<std::size_t> Read(uint64_t offset, char* buffer, std::size_t size) override {
    ++requests_.reads;
    return file_->Read(offset, buffer, size);
  }
  Status Write(uint64_t offset, std::string_view data) override {
    ++requests_.writes;
    return file_->Write(offset, data);
  }
  Status Sync() override { return file_->Sync(); }
  Result<uint64_t> Size() override { return file_->Size(); }

 private:
  std::unique_ptr<File> file_;
  Requests& requests_;
};

// Counts the requests to files of segments.
class CountedFiles : public MemoryFileSystem {
 public:
  Result<std::unique_ptr<File>> Open(const std::string& path, OpenMode mode) override {
    Result<std::unique_ptr<File>> file = MemoryFileSystem::Open(path, mode);
    if (!file.ok() || path.find("segment-") == std::string::npos) {
      return file;
    }
    return std::unique_ptr<File>(std::make_unique<CountedFile>(std::move(file).value(), requests));
  }

  Requests requests;
};

// All pages are on disk; then every other one is changed, durably in the redo alone.
void ChangeEveryOther(FileSystem& fs) {
  StorageSizes sizes = SmallSizes();
  sizes.frames = 4096;
  Life life(fs, sizes);
  ASSERT_TRUE(life.status.ok()) << life.status.ToString();
  for (uint32_t block = 0; block < 2 * kChangedPages; ++block) {
    ASSERT_TRUE(Fill(life.storage, {kChangedSegment, block}, 'a').ok());
  }
  ASSERT_TRUE(life.storage.Checkpoint(1).ok());
  for (uint32_t block = 0; block < 2 * kChangedPages; block += 2) {
    ASSERT_TRUE(Fill(life.storage, {kChangedSegment, block}, 'b').ok());
  }
  ASSERT_TRUE(life.storage.FlushRedo(life.storage.redo().end()).ok());
}

Result<RecoveryReport> RecoverWith(FileSystem& fs, std::size_t change_bytes = 10000000) {
  RecoveryOptions options;
  options.redo_file_bytes = SmallSizes().redo_file_bytes;
  options.change_bytes = change_bytes;
  return Recover(fs, kDir, kInstance, options);
}

std::string SegmentPath() {
  return JoinPath(kDir, SegmentFileName(kChangedSegment, 0));
}

TEST(RecoveryPages, AreReadTogether) {
  // All changes at once; and in parts, each of which has pages of its own here.
  for (std::size_t change_bytes : {std::size_t{10000000}, std::size_t{100000}}) {
    CountedFiles fs;
    ASSERT_TRUE(MakeStorage(fs).ok());
    ChangeEveryOther(fs);
    fs.requests = {};
    Result<RecoveryReport> report = RecoverWith(fs, change_bytes);
    ASSERT_TRUE(report.ok()) << report.status().ToString();
    EXPECT_EQ(report.value().applied, kChangedPages);
    EXPECT_LE(fs.requests.reads, 10) << change_bytes;
    std::string content = fs.Content(SegmentPath());
    for (uint32_t block = 0; block < 2 * kChangedPages; ++block) {
      ASSERT_EQ(content[block * kPageBytes + 1000], block % 2 == 0 ? 'b' : 'a') << block;
    }
  }
}

TEST(RecoveryPages, NewOnesAreWrittenTogether) {
  CountedFiles fs;
  ASSERT_TRUE(MakeStorage(fs).ok());
  {
    Life life(fs);
    for (uint32_t block = 60; block-- > 0;) {
      ASSERT_TRUE(Fill(life.storage, {kChangedSegment, block}, 'x').ok());
    }
    ASSERT_TRUE(life.storage.FlushRedo(life.storage.redo().end()).ok());
  }
  fs.requests = {};
  ASSERT_TRUE(RecoverWith(fs).ok());
  EXPECT_EQ(fs.requests.writes, 8);  // of 64 kB at most
  for (uint32_t block = 0; block < 60; ++block) {
    ASSERT_EQ(fs.Content(SegmentPath())[block * kPageBytes + 1000], 'x') << block;
  }
}

// Nothing repeats a change of it, so it is no business of the recovery.
TEST(RecoveryPages, ADamagedNeighbourIsLeftAlone) {
  MemoryFileSystem fs;
  ASSERT_TRUE(MakeStorage(fs).ok());
  ChangeEveryOther(fs);
  fs.Overwrite(SegmentPath(), 7 * kPageBytes + 3000, "damage");
  Result<RecoveryReport> report = RecoverWith(fs);
  ASSERT_TRUE(report.ok()) << report.status().ToString();
  EXPECT_EQ(fs.Content(SegmentPath()).substr(7 * kPageBytes + 3000, 6), "damage");
}

TEST(RecoveryPages, ADamagedPageWithChangesIsAnError) {
  MemoryFileSystem fs;
  ASSERT_TRUE(MakeStorage(fs).ok());
  ChangeEveryOther(fs);
  fs.Overwrite(SegmentPath(), 8 * kPageBytes + 3000, "damage");
  EXPECT_EQ(RecoverWith(fs).status().sqlstate(), kErrDamaged);
}

}  // namespace
}  // namespace pgquorum::fusion
