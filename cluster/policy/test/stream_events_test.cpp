#include "cluster/policy/stream_events.h"

#include <gtest/gtest.h>

#include "cluster/failover/test/fixture.h"

namespace pgquorum::consensus {
namespace {

using Lines = std::vector<std::string>;

class StreamEventsTest : public ::testing::Test {
 protected:
  StreamEventsTest() { log_.Group(); }

  // Node 2 streams from `upstream`, or from nobody, for `duration`. Returns what was logged.
  Lines Stream(failover::NodeId upstream, failover::TimeNs duration) {
    failover::NodeReport report;
    report.pg = failover::PgState::kStandby;
    report.receiver_running = upstream != failover::NodeId();
    report.upstream = upstream;
    report.upstream_timeline = report.receive_timeline = log_.state.appointment().timeline;
    Lines lines;
    for (const failover::TimeNs end = now_ + duration; now_ < end; now_ += 100 * failover::kMs) {
      peers_[failover::kB].report = report;
      peers_[failover::kB].received_at = now_;
      if (const std::optional<StreamEvent> event = events_.Next(log_.state, peers_, now_)) {
        EXPECT_EQ(log_.Sqlstate(event->record), "");
        EXPECT_EQ(log_.Sqlstate(event->record), "40001") << "a second leader logs nothing";
        lines.push_back(event->action + " " + event->change.object + ": " +
                        event->change.old_value + ">" + event->change.new_value);
      }
    }
    return lines;
  }

  static constexpr failover::TimeNs kLong = 3 * StreamEvents::kSettleTime;

  failover::Log log_;
  failover::PeerViews peers_;
  StreamEvents events_;
  failover::TimeNs now_ = 1000 * failover::kMs;
};

TEST_F(StreamEventsTest, EachChangeIsLoggedOnce) {
  EXPECT_EQ(Stream(failover::kA, kLong), Lines{"replication_started node2: >node1"});
  events_ = {};
  EXPECT_EQ(Stream(failover::kA, kLong), Lines{});
  EXPECT_EQ(Stream(failover::kC, kLong), Lines{"replication_started node2: node1>node3"});
  EXPECT_EQ(Stream({}, kLong), Lines{"replication_stopped node2: node3>"});
  EXPECT_TRUE(log_.state.records().empty());
}

TEST_F(StreamEventsTest, ShortGapsAreLeftOut) {
  Stream(failover::kA, kLong);
  for (int i = 0; i < 10; ++i) {
    EXPECT_EQ(Stream({}, StreamEvents::kSettleTime / 2), Lines{});
    EXPECT_EQ(Stream(failover::kA, 100 * failover::kMs), Lines{});
  }
}

TEST_F(StreamEventsTest, ANodeThatIsNoMemberLosesItsRecord) {
  log_.Apply(failover::PutRecord{"stream", "gone", "node1", {}, {}});
  EXPECT_EQ(Stream({}, kLong), Lines{"replication_stopped gone: node1>"});
  EXPECT_TRUE(log_.state.records().empty());
}

}  // namespace
}  // namespace pgquorum::consensus
