// Damage to what was durable is repaired, or refused with the file's name.
#include <gtest/gtest.h>

#include <functional>

#include "base/bytes.h"
#include "base/storage/errors.h"
#include "cachefusion/storage/test/world.h"
#include "cachefusion/storage/votes.h"

namespace pgquorum::fusion {
namespace {

constexpr uint64_t kTable = 0x500004001;
constexpr uint64_t kPayload = uint64_t{16} * 1024;
constexpr uint32_t kCommits = 100;
constexpr Incarnation kThread(1);

class Damage : public testing::Test {
 protected:
  // Each change is flushed like a commit, over several files. Then `last`, and the power goes.
  void Crash(const std::function<void(Storage&)>& last = [](Storage&) {}) {
    ASSERT_TRUE(MakeStorage(fs_).ok());
    Life life(fs_);
    for (uint32_t i = 0; i < kCommits; ++i) {
      last_record_ = life.storage.redo().end().value();
      ASSERT_TRUE(Fill(life.storage, {kTable, i % 8}, static_cast<char>(1 + i), 350).ok());
      ASSERT_TRUE(life.storage.FlushRedo(life.storage.redo().end()).ok());
    }
    end_ = life.storage.redo().end().value();
    ASSERT_GT(end_, 2 * kPayload);
    last(life.storage);
    fs_.PowerCycle(random_, MemoryLoss::kAll);
  }

  static std::string RedoAt(uint64_t position) {
    return RedoFileName(kThread, position / kPayload);
  }
  void FlipRedo(uint64_t position, uint64_t bit = 0) {
    fs_.FlipBit(JoinPath(kDir, RedoAt(position)),
                (kRedoFileHeaderBytes + position % kPayload) * 8 + bit);
  }
  void Cut(const std::string& name, uint64_t size) {
    ASSERT_TRUE(fs_.Open(JoinPath(kDir, name), OpenMode::kReadWrite).value()->Truncate(size).ok());
  }
  Status ReadRedo(const KnownExtent& known) {
    RedoReader reader(fs_, kDir, 0x5107A6E, kThread, RedoAddress(kFirstRedoAddress),
                      SmallSizes().redo_file_bytes, known);
    Result<const RedoRecord*> next = reader.Next();
    while (next.ok() && next.value() != nullptr) {
      next = reader.Next();
    }
    return next.status();
  }
  void ExpectRefusal(const std::string& name) {
    const Status status = Life(fs_).status;
    EXPECT_EQ(status.sqlstate(), kErrDamaged);
    EXPECT_NE(status.message().find(name), std::string::npos) << status.ToString();
    EXPECT_NE(status.hint(), "");
  }
  void ExpectAllCommits(const RepairedFiles& repaired) {
    const Life life(fs_);
    ASSERT_TRUE(life.status.ok()) << life.status.ToString();
    EXPECT_EQ(life.report.records, kCommits);
    EXPECT_EQ(life.report.repaired, repaired);
  }

  MemoryFileSystem fs_;
  Random random_{1};
  uint64_t last_record_ = 0;
  uint64_t end_ = 0;
};

TEST_F(Damage, ALaterRecordProvesEachFlippedBit) {
  Crash();
  for (uint64_t position = kFirstRedoAddress; position < last_record_; position += 7) {
    FlipRedo(position, position % 8);
    ASSERT_EQ(ReadRedo({}).sqlstate(), kErrDamaged) << position;
    FlipRedo(position, position % 8);
  }
  FlipRedo(kPayload + 5000);
  ExpectRefusal(RedoAt(kPayload));
  FlipRedo(kPayload + 5000);
  ExpectAllCommits({});
}

TEST_F(Damage, TheControlFileProvesTheLastRecordOfAnIdleThread) {
  Crash([](Storage& storage) {
    ASSERT_TRUE(storage.NoteIdleRedo().ok() && storage.NoteIdleRedo().ok());
  });
  FlipRedo(end_ - 1);
  ExpectRefusal(RedoAt(end_));
}

TEST_F(Damage, SoundRecordsOfATornWriteProveNothing) {
  Crash([](Storage& storage) {
    for (uint32_t block = 0; block < 20; ++block) {
      ASSERT_TRUE(Fill(storage, {kTable, block}, 'z', 1000).ok());
    }
    ASSERT_TRUE(storage.FlushRedo(storage.redo().end()).ok());
  });
  fs_.Overwrite(JoinPath(kDir, RedoAt(end_)), kRedoFileHeaderBytes + end_ % kPayload,
                std::string(kSectorBytes, '\0'));
  ExpectAllCommits({});
}

TEST_F(Damage, ARedoFileIsCutAtTheEndOfARecord) {
  Crash();
  Cut(RedoAt(last_record_), kRedoFileHeaderBytes + last_record_ % kPayload);
  EXPECT_TRUE(ReadRedo({}).ok()) << "the redo of a backup ends like that";
  EXPECT_FALSE(ReadRedo({RedoAddress(end_)}).ok());
  ExpectRefusal(RedoAt(last_record_));
}

TEST_F(Damage, EachRedoFileIsMissed) {
  Crash();
  for (uint64_t position = 0; position < end_; position += kPayload) {
    const std::string path = JoinPath(kDir, RedoAt(position));
    ASSERT_TRUE(fs_.Rename(path, "shared/aside").ok());
    ExpectRefusal(RedoAt(position));
    ASSERT_TRUE(fs_.Rename("shared/aside", path).ok());
  }
  ExpectAllCommits({});
}

// What a release before 0.4.0 demands of a record and of a control sector.
TEST_F(Damage, EarlierReleasesReadWhatIsAdded) {
  RedoRecord record;
  record.transaction = 0x0100000000000007;
  std::string plain = EncodeRecord(record);
  std::string marked = plain;
  SealRecord(plain, kThread, RedoAddress(4096));
  SealRecord(marked, kThread, RedoAddress(4096), RedoAddress(4000));
  constexpr std::size_t kHighestByte = 31;
  EXPECT_EQ(marked[kHighestByte], '\x88');
  ASSERT_TRUE(DecodeRecord(marked, kThread, RedoAddress(4096), record).ok());
  EXPECT_EQ(record.transaction, 7U);
  EXPECT_EQ(record.durable, RedoAddress(4096 - 127));
  ASSERT_TRUE(DecodeRecord(plain, kThread, RedoAddress(4096), record).ok());
  EXPECT_EQ(record.durable, RedoAddress());
  marked[kHighestByte] = plain[kHighestByte];
  EXPECT_EQ(marked.substr(kRedoPlaceOffset), plain.substr(kRedoPlaceOffset));

  ControlState control;
  control.known = {RedoAddress(99), 3, true};
  const std::string sector = EncodeControl(control);
  EXPECT_EQ(DecodeSector(SectorKind::kControl, sector).value(),
            DecodeSector(SectorKind::kControl, EncodeControl({})).value());
  EXPECT_EQ(ByteReader(std::string_view(sector).substr(8)).U32(), kHotSectorVersion);
  EXPECT_EQ(sector.substr(77, 13), std::string("\x63\0\0\0\0\0\0\0\3\0\0\0\1", 13));
}

TEST_F(Damage, TheFirstControlSlotIsSpare) {
  Crash();
  fs_.FlipBit("shared/control-01", 300);
  ExpectAllCommits({"control-01"});
}

TEST_F(Damage, TheSecondControlSlotIsSpare) {
  Crash();
  Cut("control-01", 1000);
  ExpectAllCommits({"control-01"});
}

TEST_F(Damage, TheControlFileIsNeeded) {
  Crash();
  Cut("control-01", 100);
  ExpectRefusal("control-01");
  ASSERT_TRUE(fs_.Remove("shared/control-01").ok());
  ExpectRefusal("control-01");
}

TEST_F(Damage, FilesWithoutDataAreMadeAgain) {
  Crash([](Storage& storage) { ASSERT_TRUE(storage.TruncateTransactions(kInstance, 1).ok()); });
  fs_.FlipBit("shared/truncated-01", 170);
  ASSERT_TRUE(fs_.Remove("shared/double-write-01").ok());
  ExpectAllCommits({"truncated-01", "double-write-01"});
}

TEST_F(Damage, TheTransactionTableIsCutShort) {
  Crash([](Storage& storage) {
    ASSERT_TRUE(Fill(storage, {kInstance.value(), 2}, 't').ok() && storage.Checkpoint(1).ok());
  });
  Cut(SegmentFileName(kInstance.value(), 0), 2 * kPageBytes);
  ExpectRefusal(SegmentFileName(kInstance.value(), 0));
}

TEST_F(Damage, EitherCopyOfTheRegistryIsSpare) {
  ASSERT_TRUE(MakeStorage(fs_).ok());
  const std::string intact = fs_.Content("shared/registry");
  for (const uint64_t offset : {std::size_t{30}, kRegistryCopyOffset + 30}) {
    fs_.FlipBit("shared/registry", offset * 8);
    EXPECT_EQ(RepairRegistry(fs_, kDir).value(), RepairedFiles{"registry"});
    EXPECT_EQ(fs_.Content("shared/registry"), intact);
  }
  Cut("registry", kSectorBytes);  // as earlier releases write it
  EXPECT_EQ(RepairRegistry(fs_, kDir).value(), RepairedFiles());
  EXPECT_EQ(fs_.Content("shared/registry"), intact);
  Cut("registry", 100);
  ExpectRefusal("registry");
}

TEST_F(Damage, ADamagedVoteHoldsItsPlaceForALease) {
  ASSERT_TRUE(MakeStorage(fs_).ok() && WriteVote(fs_, kDir, kInstance, {}).ok());
  fs_.FlipBit("shared/votes", 2000);
  const std::optional<Vote> vote = ReadVote(fs_, kDir, kInstance).value();
  EXPECT_TRUE(vote.value_or(Vote()).damaged);
  VoteWatch watch;
  EXPECT_EQ(watch.StaysMs(vote, "boot", 5), kVoteLeaseMs);
  EXPECT_EQ(watch.StaysMs(vote, "boot", 5 + kVoteLeaseMs), 0U);
}

}  // namespace
}  // namespace pgquorum::fusion
