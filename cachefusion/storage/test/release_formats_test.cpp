// The double-write file's first sector, versions 2 and 3, as release 0.1.0 wrote it.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "base/storage/memory_file.h"
#include "base/test/release_golden.h"
#include "cachefusion/page/page.h"
#include "cachefusion/storage/double_write.h"
#include "cachefusion/storage/format.h"

namespace pgquorum::fusion::release {
namespace {

void ExpectDoubleWrite(const std::string& name, uint32_t page_count) {
  constexpr uint64_t kSegment = 11;
  MemoryFileSystem fs;
  ASSERT_TRUE(fs.MakeDirectory("storage").ok());
  ASSERT_TRUE(DoubleWrite::Create(fs, "storage", InstanceId(1)).ok());
  std::vector<PageRoom> pages(page_count);
  std::vector<PageImage> images;
  for (uint32_t block = 0; block < page_count; ++block) {
    PageHeader& header = HeaderOf(pages[block].bytes);
    header.version = 2;
    header.kind = PageKind::kTable;
    header.psn = 1;
    header.segment = kSegment;
    header.block = block;
    header.lower = kPageHeaderBytes;
    header.upper = header.special = kPageBytes;
    images.push_back({{kSegment, block}, pages[block].bytes});
  }
  const std::string path = JoinPath("storage", DoubleWriteName(InstanceId(1)));
  SegmentStore segments(fs, "storage");
  ASSERT_TRUE(DoubleWrite(fs, path).WriteBatch(segments, images).ok());
  ExpectReleaseBytes(name, fs.Content(path).substr(0, kSectorBytes));

  fs.Overwrite(JoinPath("storage", SegmentFileName(kSegment, 0)), kPageBytes / 2, "torn");
  EXPECT_EQ(DoubleWrite(fs, path).Repair(segments).value(), 1);
}

TEST(ReleaseFormats, DoubleWriteSectors) {
  ExpectDoubleWrite("double_write_v2.bin", 2);
  ExpectDoubleWrite("double_write_v3.bin", 65);
}

}  // namespace
}  // namespace pgquorum::fusion::release
