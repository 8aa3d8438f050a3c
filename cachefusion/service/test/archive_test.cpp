// Random threads that begin, end, change pages and remove segments are exported cut by cut. The
// recovered pages equal the model's, unless the export has said that it cannot tell.
#include "base/bytes.h"
#include "base/random.h"
#include "base/storage/errors.h"
#include "cachefusion/service/archive_recovery.h"
#include "cachefusion/service/redo_export.h"
#include "cachefusion/storage/test/world.h"

namespace pgquorum::fusion {
namespace {

constexpr uint64_t kSegments[] = {0x500004001, 0x500004002, 0x500004003};
constexpr uint64_t kSourceId = 7;
constexpr std::size_t kFileBytes = kRedoFileHeaderBytes + 1000;
constexpr uint16_t kMarksAt = 1000;

class ArchivedThreads {
 public:
  explicit ArchivedThreads(uint64_t seed) : random_(seed) {
    EXPECT_TRUE(fs.MakeDirectory("source").ok() && fs.MakeDirectory("copy").ok());
    cut.chain = cut.lsn = 1;
    Begin();
    hold_ = {1, 0, 0, cut.last, cut.ends};
  }

  void Step() {
    const Incarnation thread =
        std::next(cut.ends.begin(), static_cast<long>(random_.Below(cut.ends.size())))->first;
    const uint64_t segment = kSegments[random_.Below(std::size(kSegments))];
    const uint64_t dice = random_.Below(20);
    if (dice == 0) {
      Begin();
    } else if (dice == 1 && cut.ends.size() > 1) {
      cut.ends.erase(thread);
    } else if (dice < 4) {
      Remove(segment);
    } else {
      Change(thread, segment);
    }
  }

  // Sometimes the primary dies before it has moved the hold, and the next one ships that again.
  Status Ship(ArchiveRecovery& recovery) {
    const auto send = [&](const auto& message) {
      return recovery.Apply(DecodeShipment(EncodeShipment(message)).value());
    };
    ++cut.lsn;
    const Result<ThreadEnds> ended =
        ExportRedo({fs, "source", kFileBytes}, kSourceId, hold_, cut, send);
    if (ended.ok()) {
      cut.ended = ended.value();
      EXPECT_EQ(send(cut).message(), "");
      shipped_marks = marks_;
      hold_ = random_.Chance(1, 5) ? hold_ : RedoHold{1, 0, 0, cut.last, cut.ends};
    }
    return ended.status();
  }

  MemoryFileSystem fs;
  ClusterCut cut;
  std::map<uint64_t, std::string> shipped_marks;

 private:
  void Begin() {
    cut.last = cut.last + 1;
    cut.ends[cut.last] = RedoAddress(kFirstRedoAddress);
  }

  void Append(Incarnation thread, const RedoRecord& record) {
    constexpr uint64_t kPayload = kFileBytes - kRedoFileHeaderBytes;
    std::string bytes = EncodeRecord(record);
    SealRecord(bytes, thread, cut.ends[thread]);
    for (std::string_view rest = bytes; !rest.empty();) {
      const uint64_t at = cut.ends[thread].value();
      const std::string_view part = rest.substr(0, kPayload - at % kPayload);
      const auto file =
          fs.Open(JoinPath("source", RedoFileName(thread, at / kPayload)), OpenMode::kOpenOrCreate);
      ASSERT_TRUE(
          file.value()->Write(0, EncodeRedoFileHeader(kSourceId, thread, at / kPayload)).ok() &&
          file.value()->Write(kRedoFileHeaderBytes + at % kPayload, part).ok());
      cut.ends[thread] = RedoAddress(at + part.size());
      rest.remove_prefix(part.size());
    }
  }

  void Remove(uint64_t segment) {
    RedoRecord record;
    record.type = RedoType::kRemoveSegment;
    record.segment = segment;
    for (const auto& [thread, end] : cut.ends) {
      Append(thread, record);
    }
    marks_[segment].clear();
  }

  // Adds a letter to the segment's one page (docs/design/0006-fusion-storage.md has the
  // operations).
  void Change(Incarnation thread, uint64_t segment) {
    std::string& marks = marks_[segment];
    ByteWriter delta;
    if (marks.empty()) {
      delta.U8(4);
      delta.U8(static_cast<uint8_t>(PageKind::kTable));
      delta.U16(0);
    }
    delta.U8(1);
    delta.U16(static_cast<uint16_t>(kMarksAt + marks.size()));
    delta.U16(1);
    delta.U8(static_cast<uint8_t>('a' + random_.Below(26)));
    RedoRecord record;
    record.pages = 1;
    record.page[0] = {{segment, 0}, Psn(marks.size()), delta.data()};
    marks += delta.data().back();
    Append(thread, record);
  }

  Random random_;
  RedoHold hold_;
  std::map<uint64_t, std::string> marks_;
};

TEST(FusionArchive, RecoversTheLastCutThatWasExported) {
  int whole = 0;
  for (uint64_t seed = 1; seed <= 2000; ++seed) {
    SCOPED_TRACE(seed);
    ArchivedThreads threads(seed);
    ArchiveRecovery recovery({threads.fs, "copy", kFileBytes}, threads.cut);
    Status shipped;
    for (uint64_t step = 1; step <= 120 && shipped.ok(); ++step) {
      threads.Step();
      shipped = step % (1 + seed % 20) == 0 ? threads.Ship(recovery) : shipped;
    }
    whole += shipped.ok() ? 1 : 0;
    ASSERT_EQ(recovery.Finish({1, 1}).message(), "");
    for (const uint64_t segment : kSegments) {
      PageRoom page;
      ASSERT_TRUE(SegmentStore(threads.fs, "copy").Read({segment, 0}, page.bytes).ok());
      ASSERT_EQ(page.bytes + kMarksAt, threads.shipped_marks[segment]);
    }
  }
  EXPECT_GT(whole, 1000);
  EXPECT_LT(whole, 2000);
}

TEST(FusionArchive, KeepsAStorageClosedToOlderReleases) {
  for (const bool marked : {false, true}) {
    ArchivedThreads threads(1);
    ArchiveRecovery recovery({threads.fs, "copy", kFileBytes}, threads.cut);
    threads.cut.visibility_map = marked;
    ASSERT_TRUE(threads.Ship(recovery).ok() && recovery.Finish({1, 1}).ok());
    EXPECT_EQ(ReadControl(threads.fs, "copy", InstanceId(1)).value().visibility_map, marked);
  }
}

TEST(FusionArchive, NoticesRedoThatIsMissing) {
  ArchivedThreads threads(1);
  ArchiveRecovery recovery({threads.fs, "copy", kFileBytes}, threads.cut);
  threads.cut.ends.begin()->second = RedoAddress(kFirstRedoAddress + 100);
  EXPECT_EQ(threads.Ship(recovery).sqlstate(), kErrDamaged);
  ASSERT_TRUE(recovery.Apply(threads.cut).ok());
  EXPECT_EQ(recovery.Finish({1, 1}).sqlstate(), kErrDamaged);
  threads.cut.chain = ++threads.cut.lsn;
  EXPECT_EQ(recovery.Apply(threads.cut).sqlstate(), kErrDamaged);
}

}  // namespace
}  // namespace pgquorum::fusion
