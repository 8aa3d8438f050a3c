#include "cachefusion/tx/commit_history.h"

#include <gtest/gtest.h>

#include <memory>
#include <vector>

#include "base/random.h"

namespace pgquorum::fusion {
namespace {

EndedCount g_oldest = UINT64_MAX;
int g_scans = 0;

EndedCount Oldest() {
  ++g_scans;
  return g_oldest;
}

class CommitHistoryTest : public testing::Test {
 protected:
  void Commit(EndedCount ended) {
    latest_ = Scn(latest_.value() + 1);
    history_.Note(latest_, ended);
  }

  std::unique_ptr<HistoryMemory> memory_ = std::make_unique<HistoryMemory>();
  CommitHistory history_{*memory_, Oldest};
  Scn latest_{10};
};

TEST_F(CommitHistoryTest, ASnapshotGetsTheLastCommitOfItsMoment) {
  Random random(1);
  std::vector<Scn> expected = {latest_};  // by count
  for (int i = 0; i < 3000; ++i) {
    if (random.Below(2) == 0) {
      expected.push_back(latest_);
    } else {
      Commit(expected.size() - 1);
      expected.back() = latest_;
    }
    const EndedCount ended = random.Below(expected.size());
    const CommitHistory::Number number = history_.NumberOf(latest_, ended);
    ASSERT_EQ(number.scn, expected[ended]);
    ASSERT_FALSE(number.forgotten);
  }
}

TEST_F(CommitHistoryTest, ACommitThatWasOvertakenFollowsTheOneBefore) {
  Commit(7);
  Commit(5);
  EXPECT_EQ(history_.NumberOf(latest_, 6).scn, Scn(10));
  EXPECT_EQ(history_.NumberOf(latest_, 7).scn, Scn(12));
}

TEST_F(CommitHistoryTest, ANumberIsNeverAboveTheLatestThatWasRead) {
  Commit(5);
  Commit(5);
  Commit(7);
  EXPECT_EQ(history_.NumberOf(Scn(11), 5).scn, Scn(11));
}

TEST_F(CommitHistoryTest, SaysWhatItHasForgotten) {
  const EndedCount last = 3 * HistoryMemory::kEntries;
  for (EndedCount ended = 1; ended <= last; ++ended) {
    Commit(ended);
  }
  EXPECT_TRUE(history_.NumberOf(latest_, last - HistoryMemory::kEntries).forgotten);
  const CommitHistory::Number number = history_.NumberOf(latest_, last - 130000);
  EXPECT_FALSE(number.forgotten);
  EXPECT_EQ(number.scn.value(), latest_.value() - 130000);
}

TEST_F(CommitHistoryTest, TheBoundWaitsForSnapshotsWithoutANumber) {
  Commit(5);
  Commit(6);
  g_oldest = 5;
  EXPECT_EQ(history_.Bound(latest_), Scn(11));
  g_oldest = 6;
  EXPECT_EQ(history_.Bound(latest_), Scn(12));
  const int scans = g_scans;
  Commit(6);
  EXPECT_EQ(history_.Bound(latest_), Scn(13));
  EXPECT_EQ(g_scans, scans) << "commits of fusion alone cost no look at other processes";
}

TEST_F(CommitHistoryTest, TheHorizonNeverFalls) {
  EXPECT_EQ(history_.Advance(Scn(8)), Scn(8));
  EXPECT_EQ(history_.Advance(Scn(3)), Scn(8));
}

}  // namespace
}  // namespace pgquorum::fusion
