#include "cluster/failover/audit.h"

#include <gtest/gtest.h>

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/feature_level.h"

namespace pgquorum::failover {
namespace {

class AuditLog : public testing::Test {
 protected:
  void SetUp() override {
    const MemberInfo first{"node1", "host", 5432, "host", 7432};
    ASSERT_TRUE(Apply(CreateCluster{"c", 1, 1, 1, first, Timeline(1)}).ok());
  }

  Status Apply(const Command& command) {
    return state_.ApplyEncoded(state_.applied_index() + 1, Encode(command)).status;
  }
  Status ApplyAudited(const Command& command, AuditEvent event = {}) {
    return Apply(Audited{std::move(event), Encode(command)});
  }

  ClusterState state_;
};

TEST_F(AuditLog, HasTheValueThatTheCommandReplaced) {
  ASSERT_TRUE(ApplyAudited(SetSetting{"pgquorum.failure_timeout", "2000"}).ok());
  ASSERT_TRUE(ApplyAudited(SetSetting{"pgquorum.failure_timeout", "3000"}).ok());
  EXPECT_EQ(state_.settings().failure_timeout, 3000 * kMs);
  EXPECT_EQ(state_.audit_log().back().change, (Change{"pgquorum.failure_timeout", "2000", "3000"}));
  EXPECT_EQ(state_.audit_log().back().index, state_.applied_index());
}

TEST_F(AuditLog, HasNoEntryForARefusedCommand) {
  EXPECT_FALSE(ApplyAudited(ForgetMember{NodeId(7)}).ok());
  EXPECT_FALSE(Apply(Audited{{}, "no command"}).ok());
  EXPECT_TRUE(state_.audit_log().empty());
  EXPECT_EQ(RequiredFeatureLevel(state_), 0U);
}

TEST_F(AuditLog, TakesTheLargestRecordAndSurvivesASnapshot) {
  AuditEvent event;
  for (int i = 0; i < 2000; ++i) {
    event.arguments += "\u00e4";
  }
  Shorten(event);
  EXPECT_TRUE(event.arguments.ends_with("\u00e4..."));
  const PutRecord put{"space", "key", std::string(kMaxTextLength, 'x'), {}, {}};
  for (std::size_t i = 0; i <= ClusterState::kMaxAuditEvents; ++i) {
    ASSERT_TRUE(ApplyAudited(put, event).ok());
  }
  EXPECT_EQ(state_.audit_log().size(), ClusterState::kMaxAuditEvents);
  EXPECT_TRUE(ClusterState::Restore(state_.Snapshot()).value() == state_);
}

}  // namespace
}  // namespace pgquorum::failover
