#include "router/outcome.h"

#include <gtest/gtest.h>

#include "router/outcome_search.h"

namespace pgquorum::router {
namespace {

constexpr uint64_t kBackend = 7;

// A backend's replies, of which the router receives only some.
class OutcomeTest : public testing::Test {
 protected:
  OutcomeTest() {
    Tell(OutcomeKind::kMarking, Encode(Marking{kBackend, 1, 0, {2, 100}}));
    Reply("Z", true);
  }
  void Tell(OutcomeKind kind, std::string_view payload = {}) {
    EXPECT_TRUE(
        tracker_.Observe({kControlMessage, Frame(kControlMessage, OutcomeBody(kind, payload))}));
  }
  void Reply(std::string_view types, bool arrive) {
    for (const char type : types) {
      const std::string_view body = type == 'Z' ? "I" : "";
      log_.Note(type, body);
      EXPECT_FALSE(arrive && tracker_.Observe({type, Frame(type, body)}));
    }
  }
  void Commit(MarkerKind kind, std::string_view tag = {}) {
    finding_.kind = Finding::Kind::kCommit;
    log_.Describe(kind, tag, finding_.marker);
  }
  Outcome Judge(const char* messages) const { return tracker_.Judge(finding_, {0, 1, messages}); }

  CommitTracker tracker_;
  ReplyLog log_;
  Finding finding_{Finding::Kind::kNothing};
};

TEST_F(OutcomeTest, TheMarkerSuppliesWhatHasNotArrived) {
  Reply("1N", true);
  Reply("2n", false);
  Commit(MarkerKind::kExtended, "COMMIT");
  EXPECT_FALSE(log_.needs_flush());
  EXPECT_EQ(Judge("BDES").verdict, Verdict::kCommitted);
  EXPECT_EQ(Judge("BDES").replies, Frame('2') + Frame('n') + Frame('C', "COMMIT"));
  for (const char* messages : {"BDE", "BDEQ", "BDEBES"}) {
    EXPECT_EQ(Judge(messages).verdict, Verdict::kUnknown) << messages;
  }
}

TEST_F(OutcomeTest, RepliesAfterTheCommitShowFurtherWork) {
  Commit(MarkerKind::kExtended, "COMMIT");
  Reply("C", true);
  EXPECT_EQ(Judge("S").verdict, Verdict::kCommitted);
  EXPECT_EQ(tracker_.Judge(finding_, {0, 2, "S"}).verdict, Verdict::kUnknown);
  Reply("2C", true);
  EXPECT_EQ(Judge("S").verdict, Verdict::kUnknown);
}

TEST_F(OutcomeTest, LostRowsAreNeitherSuccessNorRollback) {
  Reply("T", true);
  Reply("D", false);
  Commit(MarkerKind::kQuery, "INSERT 0 1");
  EXPECT_TRUE(log_.needs_flush());
  EXPECT_TRUE(Judge("Q").detail.starts_with("The request was committed"));
  tracker_.Observe({'D', Frame('D'), 1});
  EXPECT_EQ(Judge("Q").verdict, Verdict::kUnknown);
}

TEST_F(OutcomeTest, LostSequenceValuesAreLostState) {
  const std::string report(1, static_cast<char>(Topic::kSequences));
  log_.Note(kControlMessage, report);
  Commit(MarkerKind::kQuery, "INSERT 0 1");
  EXPECT_TRUE(log_.needs_flush());
  EXPECT_TRUE(Judge("Q").session_changed);
  tracker_.Observe({kControlMessage, Frame(kControlMessage, report)});
  EXPECT_FALSE(Judge("Q").session_changed);
}

TEST_F(OutcomeTest, ACommitOfTheRoutersOwnRequestCompletesNothing) {
  Commit(MarkerKind::kQuery, "SET");
  EXPECT_EQ(tracker_.Judge(finding_, {1, 1, "Q"}).verdict, Verdict::kUnknown);
}

TEST_F(OutcomeTest, WarningsLastUntilTheRequestIsAnswered) {
  Tell(OutcomeKind::kNoReplay);
  EXPECT_FALSE(Judge("Q").replayable);
  Tell(OutcomeKind::kUnguarded);
  Tell(OutcomeKind::kGuarded);
  EXPECT_EQ(Judge("Q").verdict, Verdict::kUnknown);
  Reply("Z", true);
  EXPECT_TRUE(Judge("Q").replayable);
}

TEST_F(OutcomeTest, OnlyAHeartbeatOfTheSameBootMovesTheStart) {
  NodeStatus status;
  status.position = {2, 200};
  for (const auto& [boot_id, start] : {std::pair(2U, 100U), std::pair(1U, 200U)}) {
    status.boot_id = boot_id;
    tracker_.NoteRequest(status);
    EXPECT_EQ(tracker_.question().value_or(OutcomeQuestion()).start.lsn, start);
  }
}

TEST_F(OutcomeTest, AFindingOfALaterReleaseProvesNothing) {
  finding_.kind = static_cast<Finding::Kind>(99);
  EXPECT_EQ(Judge("Q").verdict, Verdict::kUnknown);
}

TEST(Marker, KeepsItsFormat) {
  using namespace std::string_literals;
  const Marker marker{1, 2, MarkerKind::kQuery, true, 3, "tail", 5};
  std::string record =
      "PQOC\1\0\0\0\0\0\0\0\2\0\0\0\0\0\0\0\2\1\3\0\0\0\0\0\0\0\4\0\0\0tail\5\0\0\0"s;
  EXPECT_EQ(MarkerRecord(marker), record);
  EXPECT_EQ(ParseMarker(record + "a later field"), marker);
  EXPECT_EQ(ParseMarker("fence"), std::nullopt);
  record[20] = 9;
  EXPECT_EQ(ParseMarker(record).value_or(marker).kind, MarkerKind::kEscape);
}

// Its WAL begins at 50, and has a commit of kBackend that ends at 70.
class ShortWal final : public SearchHost {
 public:
  bool EndBackend(uint64_t /*backend*/) override { return true; }
  std::optional<uint64_t> FlushToQuorum() override { return std::nullopt; }
  bool Scan(uint64_t start_lsn, uint64_t /*end_lsn*/, MarkerScan& scan) override {
    scan.OnNoop(5, MarkerRecord({kBackend, 1, MarkerKind::kQuery}));
    scan.OnCommit(5, 70);
    return start_lsn >= 50;
  }
};

TEST(OutcomeSearch, JudgesEachQuestionOfABatchByItself) {
  using Kind = Finding::Kind;
  const std::pair<OutcomeQuestion, Kind> cases[] = {
      {{kBackend, 1, 0, {2, 60}}, Kind::kCommit},
      {{kBackend, 2, 0, {2, 60}}, Kind::kNothing},
      {{8, 1, 0, {2, 40}}, Kind::kMissingWal},
      {{8, 1, 0, {2, 90}}, Kind::kNothing},       // beyond the fork
      {{8, 1, 0, {1, 10}}, Kind::kPossibleLoss},  // before a lossy failover
      {{8, 1, 0, {3, 60}}, Kind::kPossibleLoss},  // no ancestor
      {{8, 1, 9, {2, 60}}, Kind::kPossibleLoss},  // another generation
      {{8, 1, 0, {4, 90}}, Kind::kLater},         // no quorum
      {{8, 1, 0, {5, 90}}, Kind::kLater},         // this primary is deposed
  };
  std::vector<OutcomeQuestion> questions;
  for (const auto& [question, kind] : cases) {
    questions.push_back(question);
  }
  ShortWal wal;
  const std::vector<Finding> findings = Search(wal, {0, 4, 2, {{1, 20}, {2, 80}}}, questions);
  for (std::size_t i = 0; i < findings.size(); ++i) {
    EXPECT_EQ(findings[i].kind, cases[i].second) << i;
  }
}

}  // namespace
}  // namespace pgquorum::router
