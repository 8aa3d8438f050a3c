#include "backup/archive/policy.h"

#include <gtest/gtest.h>

#include "backup/archive/test/fixture.h"

namespace pgquorum::archive {
namespace {

using Names = std::vector<std::string>;

constexpr char kOwnHistory[] = "00000005.history";
constexpr failover::TimeNs kSecond = 1000 * failover::kMs;

// The primary of timeline 5, which left timeline 2 in segment 6. Its predecessor has archived up to
// segment 4.
class ArchivePolicy : public testing::Test {
 protected:
  ArchivePolicy() {
    facts_.segment_size = kSize;
    facts_.history = {{{Timeline(1), At(1, 8)}, {Timeline(2), At(6, 8)}}, Timeline(5), At(8, 8)};
    facts_.confirmed = At(7);
    facts_.primary = facts_.records = true;
    facts_.progress.emplace();
    facts_.progress->origin = {Timeline(1), At(2)};
    facts_.progress->history = {{{Timeline(1), At(1, 8)}}, Timeline(2), At(4)};
    facts_.progress->history_files = Timeline(2);
    listing_.files = {Segment(2, 4), Segment(2, 5), Segment(2, 6), Segment(5, 6), Segment(5, 7)};
    standby_.pg = failover::PgState::kStandby;
    standby_.history = facts_.history;
  }

  void Record() {
    for (int pass = 0; pass < 2; ++pass) {
      if (policy_.NeedsSurvey(facts_)) {
        obsolete_ = policy_.Survey(facts_, listing_);
      }
      if (std::optional<Progress> next = policy_.Update(facts_)) {
        facts_.progress = std::move(next);
      }
    }
  }

  // The tasks until `offered` is released, or the policy waits.
  Names Offer(const std::string& offered, Outcome outcome = Outcome::kDone) {
    Names done;
    while (done.size() < 20) {
      Record();
      const Task task = policy_.Next(facts_, offered);
      if (task.kind == TaskKind::kWait || task.kind == TaskKind::kRelease) {
        done.emplace_back(task.kind == TaskKind::kWait ? "wait" : "release");
        break;
      }
      const bool fetch = task.kind == TaskKind::kFetch;
      done.push_back((fetch                               ? "fetch "
                      : task.kind == TaskKind::kPushEmpty ? "empty "
                                                          : "") +
                     task.file);
      if (fetch && outcome == Outcome::kDone) {
        listing_.files.insert(task.file);
      }
      policy_.Finish(task, offered, outcome, "it fails", facts_);
    }
    return done;
  }

  Policy policy_;
  Facts facts_;
  Listing listing_;
  Names obsolete_;
  failover::NodeReport standby_;
};

TEST_F(ArchivePolicy, ANewPrimaryArchivesHistoryFilesThenTheBacklog) {
  EXPECT_EQ(Offer(kOwnHistory),
            (Names{kOwnHistory, "empty 00000004.history", "empty 00000003.history", Segment(2, 4),
                   Segment(2, 5), "release"}));
  EXPECT_EQ(Offer(Segment(5, 6)), (Names{Segment(5, 6), "release"}));
  EXPECT_EQ(facts_.progress->position(), At(7));
  EXPECT_EQ(facts_.progress->last_file, Segment(5, 6));
}

TEST_F(ArchivePolicy, WaitsForTheQuorumAndTheLease) {
  Offer(Segment(5, 6));
  EXPECT_EQ(Offer(Segment(5, 7)), Names{"wait"});
  facts_.confirmed = At(8);
  facts_.paused = true;
  EXPECT_EQ(Offer(Segment(5, 7)), Names{"wait"});
  facts_.paused = false;
  EXPECT_EQ(Offer(Segment(5, 7)), (Names{Segment(5, 7), "release"}));
}

TEST_F(ArchivePolicy, StartsNoFileBeforeTheLastIsRecorded) {
  facts_.progress->history_files = Timeline(5);
  Record();
  policy_.Finish(policy_.Next(facts_, kOwnHistory), kOwnHistory, Outcome::kDone, "", facts_);
  EXPECT_EQ(policy_.Next(facts_, kOwnHistory), Task{});
}

TEST_F(ArchivePolicy, SkipsWhatIsAbandonedPartialOrArchived) {
  const Names skipped = {Segment(2, 3),
                         Segment(2, 6),
                         Segment(2, 6) + ".partial",
                         Segment(2, 7) + ".00000028.backup",
                         "00000003.history",
                         Segment(3, 6)};
  listing_.ready.insert(skipped.begin(), skipped.end());
  listing_.ready.insert({kOwnHistory, Segment(2, 4), Segment(5, 7)});
  Offer(kOwnHistory);
  EXPECT_EQ(obsolete_, skipped);
  for (const std::string& name : skipped) {
    EXPECT_EQ(Offer(name), Names{"release"}) << name;
  }
}

TEST_F(ArchivePolicy, ArchivesBackupHistoryFilesAndWhatIsOlderThanTheRecord) {
  Offer(kOwnHistory);
  for (const std::string& name : {Segment(5, 6) + ".00000028.backup", Segment(2, 1)}) {
    EXPECT_EQ(Offer(name), (Names{name, "release"}));
  }
}

TEST_F(ArchivePolicy, RetriesWithPausesAndReportsTheThirdFailure) {
  for (int failures = 1; failures <= Policy::kFailuresToReport; ++failures) {
    EXPECT_EQ(facts_.progress->problem, "");
    EXPECT_EQ(Offer(kOwnHistory, Outcome::kFailed), (Names{kOwnHistory, "wait"}));
    facts_.now += failures * kSecond;
  }
  EXPECT_EQ(facts_.progress->problem, "it fails");
  EXPECT_EQ(Offer(kOwnHistory).back(), "release");
  EXPECT_EQ(facts_.progress->problem, "");
}

TEST_F(ArchivePolicy, KeepsItsPredecessorsProblemUntilASegmentIsArchived) {
  facts_.progress->problem = "the disk is full";
  Record();
  EXPECT_EQ(facts_.progress->problem, "the disk is full");
  EXPECT_EQ(Offer(kOwnHistory).back(), "release");
  EXPECT_EQ(facts_.progress->problem, "");
}

TEST_F(ArchivePolicy, KeepsTheProblemOfAPredecessorOnItsOwnTimeline) {
  Record();
  facts_.progress->problem = "the disk is full";
  policy_ = {};
  Record();
  EXPECT_EQ(facts_.progress->problem, "the disk is full");
}

TEST_F(ArchivePolicy, ReportsACommandThatHangs) {
  Record();
  facts_.now += facts_.stall_timeout - 1;
  Record();
  EXPECT_EQ(policy_.problem(), "");
  facts_.now += 1;
  Record();
  EXPECT_NE(policy_.problem(), "");
}

TEST_F(ArchivePolicy, GivesUpWhatExceedsTheHold) {
  facts_.max_hold = 3 * kSize;
  listing_.ready = {Segment(2, 4), Segment(2, 5)};
  Record();
  EXPECT_EQ(facts_.progress->gaps,
            (std::vector<Gap>{{At(4), At(5), Gap::Reason::kHoldExceeded, 1, 0}}));
  EXPECT_EQ(obsolete_, Names{Segment(2, 4)});
}

TEST_F(ArchivePolicy, WaitsForASilentMemberThenFetchesFromIt) {
  listing_.files.erase(Segment(2, 4));
  facts_.peers = {{failover::NodeId(2), "node2", nullptr}};
  EXPECT_EQ(Offer(kOwnHistory).back(), "wait");
  EXPECT_NE(policy_.problem().find("node2"), std::string::npos);
  standby_.wal_floor = At(4);
  facts_.peers[0].report = &standby_;
  EXPECT_EQ(Offer(kOwnHistory),
            (Names{"fetch " + Segment(2, 4), Segment(2, 4), Segment(2, 5), "release"}));
}

TEST_F(ArchivePolicy, RecordsAGapWhenNoMemberHasTheSegment) {
  listing_.files = {Segment(5, 6), Segment(5, 7)};
  standby_.wal_floor = At(5);
  facts_.peers = {{failover::NodeId(2), "node2", &standby_}};
  EXPECT_EQ(Offer(kOwnHistory).front(), "fetch " + Segment(2, 5));
  EXPECT_EQ(facts_.progress->gaps, (std::vector<Gap>{{At(4), At(5), Gap::Reason::kWalLost, 1, 0}}));
  EXPECT_EQ(facts_.progress->position(), At(6));
}

TEST_F(ArchivePolicy, BeginsAfterTheLastSegmentThatPostgresHasArchived) {
  facts_.progress.reset();
  listing_.done = {Segment(2, 4)};
  Record();
  EXPECT_EQ(facts_.progress->origin, (failover::Position{Timeline(2), At(5)}));
}

TEST_F(ArchivePolicy, GivesUpNothingOfABacklogThatItFinds) {
  facts_.progress.reset();
  facts_.max_hold = 2 * kSize;
  Offer(kOwnHistory);
  EXPECT_TRUE(facts_.progress->gaps.empty());
  EXPECT_EQ(Offer(Segment(2, 4)), (Names{Segment(2, 4), "release"}));
}

TEST_F(ArchivePolicy, WithoutARecordItArchivesWhatIsOfferedAndSurvives) {
  facts_.records = false;
  facts_.progress.reset();
  EXPECT_EQ(Offer(kOwnHistory),
            (Names{kOwnHistory, "empty 00000004.history", "empty 00000003.history", "release"}));
  EXPECT_EQ(Offer(Segment(2, 6)), Names{"release"});
  EXPECT_EQ(Offer(Segment(5, 6)), (Names{Segment(5, 6), "release"}));
  EXPECT_EQ(Offer(Segment(5, 7)), Names{"wait"});
  facts_.primary = false;
  EXPECT_EQ(Offer("00000006.history"), Names{"wait"});
  EXPECT_FALSE(facts_.progress);
}

TEST_F(ArchivePolicy, AlwaysModeArchivesWhatThePredecessorHasArchivedToo) {
  facts_.always = true;
  Offer(kOwnHistory);
  EXPECT_EQ(Offer(Segment(2, 3)), (Names{Segment(2, 3), "release"}));
}

}  // namespace
}  // namespace pgquorum::archive
