#include "backup/archive/progress.h"

#include <gtest/gtest.h>

#include "backup/archive/test/fixture.h"

namespace pgquorum::archive {
namespace {

Progress ArchivedOnTwo(uint64_t segment) {
  Progress progress;
  progress.history = {{{Timeline(1), At(3, 100)}}, Timeline(2), At(segment)};
  return progress;
}

TEST(WalFile, KnowsEachKindOfName) {
  const WalFile label = ParseWalFile("0000000A00000001000000FF.00000028.backup", kSize);
  EXPECT_EQ(label.kind, WalFile::Kind::kBackupLabel);
  EXPECT_EQ(label.timeline, Timeline(10));
  EXPECT_EQ(label.start, Lsn(0x1FF000028));
  EXPECT_EQ(ParseWalFile("0000000A.history", kSize).kind, WalFile::Kind::kHistory);
  EXPECT_EQ(ParseWalFile(Segment(1, 2) + ".partial", kSize).kind, WalFile::Kind::kPartial);
  for (const char* name :
       {"", "archive_status", "000000010000000000000100", "0000000a.history",
        "000000010000000000000001.", "000000010000000000000001.01000000.backup"}) {
    EXPECT_EQ(ParseWalFile(name, kSize).kind, WalFile::Kind::kOther) << name;
  }
}

TEST(WalFile, ASegmentBelongsToTheTimelineOnWhichItEnds) {
  const History history{{{Timeline(1), At(3)}, {Timeline(2), At(4, 8)}, {Timeline(4), At(4, 16)}},
                        Timeline(7),
                        At(9)};
  EXPECT_EQ(SegmentFileName(history, At(2, 5), kSize), "000000010000000000000002");
  EXPECT_EQ(SegmentFileName(history, At(3), kSize), "000000020000000000000003");
  EXPECT_EQ(SegmentFileName(history, At(4), kSize), "000000070000000000000004");
  EXPECT_EQ(SegmentFileName(history, At(4), kSize / 16), "000000070000000000000040");
}

TEST(Progress, KeepsItsPositionBelowTheFork) {
  Progress progress = ArchivedOnTwo(5);
  progress.Follow({{{Timeline(1), At(3, 100)}, {Timeline(2), At(8, 1)}}, Timeline(3), At(9)},
                  kSize);
  EXPECT_EQ(progress.position(), At(5));
  EXPECT_EQ(progress.history.timeline, Timeline(3));
}

TEST(Progress, FallsBackToTheForkAfterAcceptedLoss) {
  Progress progress = ArchivedOnTwo(5);
  progress.SkipTo(At(9), Gap::Reason::kHoldExceeded, 1);
  progress.Follow({{{Timeline(1), At(3, 100)}, {Timeline(2), At(7, 1)}}, Timeline(3), At(8)},
                  kSize);
  EXPECT_EQ(progress.position(), At(7));
  EXPECT_EQ(progress.gaps.at(0).end, At(7));
}

TEST(Progress, FallsBackToTheEarlierForkOfASiblingTimeline) {
  for (const auto& [fork, position] : {std::pair(At(6, 1), At(3)), std::pair(At(2, 1), At(2))}) {
    Progress progress = ArchivedOnTwo(9);
    progress.Follow({{{Timeline(1), fork}}, Timeline(3), At(7)}, kSize);
    EXPECT_EQ(progress.position(), position);
  }
}

TEST(Progress, ALowerTimelineGetsItsHistoryFileAgain) {
  Progress progress = ArchivedOnTwo(9);
  progress.history.timeline = progress.history_files = Timeline(8);
  progress.Follow({{{Timeline(1), At(2, 1)}}, Timeline(6), At(7)}, kSize);
  EXPECT_EQ(progress.history_files, Timeline(1));
}

TEST(Progress, TheLargestOneFitsARecordAndReadsBack) {
  Progress progress = ArchivedOnTwo(5);
  History history{{}, Timeline(100), At(500)};
  for (uint32_t id = 1; id < 100; ++id) {
    history.ancestors.push_back({Timeline(id), At(10 + id)});
  }
  progress.Follow(history, kSize);
  for (int i = 0; i < 20; ++i) {
    progress.SkipTo(progress.position() + kSize, Gap::Reason::kWalLost, i);
    progress.history.end = progress.position() + kSize;
  }
  EXPECT_EQ(progress.gaps.size(), Progress::kMaxGaps);
  EXPECT_EQ(progress.gaps.front().start, At(5));
  progress.problem.assign(Progress::kMaxProblemBytes, 'x');
  progress.last_file = Segment(1, 2);
  const std::string bytes = Encode(progress);
  EXPECT_LE(bytes.size(), failover::kMaxTextLength);
  EXPECT_EQ(DecodeProgress(bytes + "appended"), progress);
  EXPECT_FALSE(DecodeProgress(bytes.substr(0, bytes.size() - 1)));
}

TEST(Progress, TheHoldIsBounded) {
  EXPECT_EQ(HoldFrom(At(2), At(10, 5), 4 * kSize, kSize), At(6));
  EXPECT_EQ(HoldFrom(At(2), At(10, 5), 0, kSize), At(2));
  EXPECT_EQ(HoldFrom(At(2), At(10, 5), 1, kSize), At(9));
  EXPECT_EQ(HoldFrom(At(12), At(10, 5), 4 * kSize, kSize), At(10));
}

}  // namespace
}  // namespace pgquorum::archive
