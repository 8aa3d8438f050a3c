#include "cluster/failover/node_name.h"

#include <gtest/gtest.h>

#include <string>

#include "cluster/failover/feature_level.h"
#include "cluster/failover/test/fixture.h"

namespace pgquorum::failover {
namespace {

AddMember AddNamed(const std::string& name, uint16_t port) {
  return {std::string(32, 'x'), 0, Info(name, port), 20};
}

TEST(NodeNames, DifferByMoreThanCaseAndHyphens) {
  Log log;
  log.Create();
  log.Apply(log.Token('x'));
  EXPECT_EQ(log.Sqlstate(AddNamed("pg.node", 5002)), "22023");
  EXPECT_EQ(log.Sqlstate(AddNamed("-node", 5002)), "22023");
  EXPECT_EQ(log.Sqlstate(AddNamed("Node1", 5002)), "42710");
  EXPECT_EQ(log.Sqlstate(AddNamed("PG-node-3", 5002)), "");
  log.Apply(log.Token('x'));
  EXPECT_EQ(log.Sqlstate(AddNamed("pg_node_3", 5003)), "42710");
}

TEST(NodeNames, NewOnesAndRelease010ExcludeEachOther) {
  Log log;
  log.Create();
  PeerViews peers;
  peers[kA].report = NodeReport();
  EXPECT_TRUE(CheckMembersSupport(AddNamed("node2", 5002), log.state, peers).ok());
  EXPECT_EQ(CheckMembersSupport(AddNamed("node-2", 5002), log.state, peers).sqlstate(), "55000");
  EXPECT_EQ(RequiredFeatureLevel(log.state), 0U);
  peers[kA].report->feature_level = kFeatureLevel;
  EXPECT_TRUE(CheckMembersSupport(AddNamed("node-2", 5002), log.state, peers).ok());
  log.Apply(log.Token('x'));
  log.Apply(AddNamed("node-2", 5002));
  EXPECT_EQ(RequiredFeatureLevel(log.state), 1U);
}

}  // namespace
}  // namespace pgquorum::failover
