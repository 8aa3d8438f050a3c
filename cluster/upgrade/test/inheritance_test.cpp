#include "cluster/upgrade/inheritance.h"

#include <gtest/gtest.h>

#include "cluster/failover/node_records.h"

namespace pgquorum::failover {
namespace {

class Inheritance : public testing::Test {
 protected:
  static NodeId Do(ClusterState& cluster, const Command& command) {
    const ApplyResult result = cluster.Apply(cluster.applied_index() + 1, command);
    EXPECT_TRUE(result.status.ok()) << result.status.message();
    return result.node;
  }

  static NodeId Add(ClusterState& cluster, const std::string& name, uint32_t priority = 100) {
    const MemberInfo info = {name, name, 5432, name, 5433, priority};
    if (!cluster.created()) {
      return Do(cluster, CreateCluster{"prod", 1, 1, 1, info, Timeline(1)});
    }
    const std::string token(32, 't');
    Do(cluster, IssueToken{token, 1});
    return Do(cluster, AddMember{token, 0, info});
  }

  void Inherit() {
    while (const std::optional<Command> next = upgrade::NextInherited(former_, heir_)) {
      ASSERT_LT(heir_.applied_index(), 100U);
      Do(heir_, *next);
    }
  }

  ClusterState former_;
  ClusterState heir_;
};

TEST_F(Inheritance, FollowsMembersByName) {
  const NodeId a = Add(former_, "a", 7);
  const NodeId b = Add(former_, "b");
  Do(former_, PutRecord{kTagSpace, NodeKey(a, "rack"), "left", {}, {}});
  Do(former_, PutRecord{kFenceSpace, NodeKey(b), "x", {}, {}});
  const NodeId new_b = Add(heir_, "b");
  Inherit();
  EXPECT_TRUE(TagsOf(heir_, new_b).empty());
  EXPECT_FALSE(IsFenced(heir_, new_b));
  EXPECT_FALSE(upgrade::HasInheritedAll(former_, heir_));
  const NodeId new_a = Add(heir_, "a");
  Inherit();
  EXPECT_EQ(TagOf(heir_, new_a, "rack"), "left");
  EXPECT_EQ(heir_.FindMember(new_a)->info.priority, 7U);
  EXPECT_TRUE(upgrade::HasInheritedAll(former_, heir_));
}

TEST_F(Inheritance, KeepsLaterChangesAndLeavesPositionsBehind) {
  Add(former_, "a");
  Do(former_, SetSetting{"pgquorum.minimum_acks", "0"});
  Do(former_, PutRecord{"archive", "progress", "x", {}, {}});
  Add(heir_, "a");
  Inherit();
  EXPECT_EQ(heir_.setting_values(), former_.setting_values());
  EXPECT_EQ(heir_.records().Find("archive", "progress"), nullptr);
  Do(heir_, SetSetting{"pgquorum.minimum_acks", ""});
  EXPECT_FALSE(upgrade::NextInherited(former_, heir_));
}

}  // namespace
}  // namespace pgquorum::failover
