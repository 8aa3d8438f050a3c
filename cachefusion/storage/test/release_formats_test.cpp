// Sectors and pages of a fusion storage, as the releases wrote them.
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <tuple>
#include <vector>

#include "base/storage/memory_file.h"
#include "base/test/release_golden.h"
#include "cachefusion/page/hot_chain.h"
#include "cachefusion/page/page.h"
#include "cachefusion/page/table_page.h"
#include "cachefusion/storage/double_write.h"
#include "cachefusion/storage/format.h"
#include "cachefusion/storage/locations.h"
#include "cachefusion/storage/mount_probe.h"
#include "cachefusion/storage/redo_hold.h"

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

TEST(ReleaseFormats, SectorsOfACluster) {
  ExpectReleaseCodec("fusion_registry_v4.bin", StorageIdentity{11, 12, 13, 14, 15, 16},
                     EncodeIdentity, DecodeIdentity);
  ExpectReleaseCodec(
      "fusion_control_v5.bin",
      ControlState{11, 12, Incarnation(13), RedoAddress(kFirstRedoAddress + 16), true, 17, 18, 15},
      EncodeControl, DecodeControl);
  ExpectReleaseFormat("fusion_truncation.bin", uint32_t{11}, EncodeTruncation(11),
                      DecodeTruncation);
  ExpectReleaseBytes("fusion_file_names.txt",
                     TruncationName(InstanceId(2)) + "\n" + RemovalName(100) + "\n");
}

TEST(ReleaseFormats, LocationsAndRedoHold) {
  MemoryFileSystem fs;
  const Locations locations{"ocr", "voting_disk"};
  const RedoHold hold{11, 12, 13, Incarnation(14), {{Incarnation(15), RedoAddress(16)}}};
  ASSERT_TRUE(fs.MakeDirectory("storage").ok() && WriteLocations(fs, "storage", locations).ok() &&
              WriteRedoHold(fs, "storage", hold).ok());
  ExpectReleaseBytes("fusion_locations.bin", fs.Content("storage/locations"));
  ExpectReleaseBytes("fusion_shipped.bin", fs.Content("storage/shipped"));
  EXPECT_EQ(ReadLocations(fs, "storage").value(), locations);
  const RedoHold read = ReadRedoHold(fs, "storage").value();
  EXPECT_TRUE(std::tie(read.chain, read.timeline, read.wal_end, read.last, read.ends) ==
              std::tie(hold.chain, hold.timeline, hold.wal_end, hold.last, hold.ends));
}

// Slot 1 is a redirect to the heap-only versions 2 and 3, and slot 4 is dead.
TEST(ReleaseFormats, PageWithAHotChain) {
  PageRoom page = {};
  PageChange change(page.bytes);
  change.Format(PageKind::kTable);
  for (const uint32_t marks : {0U, kVersionHeapOnly, kVersionHeapOnly, 0U}) {
    const VersionHeader header{10U + SlotCount(page.bytes), 0, 0, 0, marks, {}};
    InsertVersion(change,
                  std::string(reinterpret_cast<const char*>(&header), kVersionHeaderBytes) + "row");
  }
  SetRemover(change, 2, 12, 0, kVersionHotUpdated, RowAddress::Of(0, 3));
  SetNext(change, 3, RowAddress::Of(0, 3));
  Redirect(change, 1, 2);
  Redirect(change, 4, 0);
  ExpectReleaseBytes("fusion_hot_page.hex", HexLines({page.bytes, kPageBytes}));
  EXPECT_EQ(FindHotChainFault(page.bytes), "");
  EXPECT_TRUE(std::ranges::equal(HotChain(page.bytes, 1).members(), std::vector<SlotNumber>{2, 3}));
  EXPECT_EQ(StateOfSlot(page.bytes, 4), SlotState::kDead);
}

TEST(ReleaseFormats, ControlSectorWithAVisibilityMap) {
  ExpectReleaseCodec("fusion_control_v6.bin",
                     ControlState{11, 12, Incarnation(13), RedoAddress(kFirstRedoAddress + 16),
                                  true, 17, 18, 15, true},
                     EncodeControl, DecodeControl);
}

// A member's offer, and the first turn of a joiner.
TEST(ReleaseFormats, MailboxOfTheMountProbe) {
  MemoryFileSystem fs;
  MountProbe probe(fs, "storage", 2, 11);
  ASSERT_TRUE(fs.MakeDirectory("storage").ok() && probe.Offer().ok());
  EXPECT_EQ(probe.Ask(3, 12).value(), ProbeResult::kPending);
  ExpectReleaseBytes("fusion_mailbox.bin", fs.Content("storage/mailbox-2"));
}

}  // namespace
}  // namespace pgquorum::fusion::release
