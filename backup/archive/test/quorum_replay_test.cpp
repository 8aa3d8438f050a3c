#include "backup/archive/quorum_replay.h"

#include <gtest/gtest.h>

#include "backup/archive/test/fixture.h"

namespace pgquorum::archive {
namespace {

using failover::NodeId;

TEST(QuorumReplay, CountsVotersOnTheTimelineUnderTheRuleInForce) {
  failover::Appointment appointment;
  appointment.timeline = Timeline(2);
  failover::Rule rule;
  rule.primary = NodeId(1);
  rule.voters = {NodeId(1), NodeId(2), NodeId(3)};
  rule.n = 1;
  failover::PeerViews peers;
  for (const auto& [node, end] : {std::pair(1U, 90U), {2U, 50U}, {3U, 70U}, {4U, 80U}}) {
    peers[NodeId(node)].report.emplace().history = {{}, Timeline(2), Lsn(end)};
  }
  EXPECT_EQ(QuorumReplay(appointment, rule, peers), Lsn(70));
  rule.n = 2;
  EXPECT_EQ(QuorumReplay(appointment, rule, peers), Lsn(50));
  peers[NodeId(2)].report->history.timeline = Timeline(1);
  EXPECT_EQ(QuorumReplay(appointment, rule, peers), Lsn());
  rule.n = 0;
  EXPECT_EQ(QuorumReplay(appointment, rule, peers), Lsn(90));
  peers[NodeId(1)].report->list_version = 1;
  EXPECT_EQ(QuorumReplay(appointment, rule, peers), Lsn());
}

}  // namespace
}  // namespace pgquorum::archive
