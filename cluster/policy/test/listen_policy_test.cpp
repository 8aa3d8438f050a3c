#include "cluster/policy/listen_policy.h"

#include <gtest/gtest.h>

#include "base/pure.h"

namespace pgquorum::consensus {
namespace {

TEST(ListenPolicy, OnlyACertainMismatchCounts) {
  for (const char* listen : {"*", "0.0.0.0", "localhost, 10.0.0.1", "db1.example"}) {
    EXPECT_EQ(WhyNotListening("10.0.0.1", 5432, listen, 5432), "") << listen;
  }
  for (const char* listen : {"", "localhost", "127.0.0.1,10.0.0.11"}) {
    EXPECT_NE(WhyNotListening("10.0.0.1", 5432, listen, 5432), "") << listen;
  }
  EXPECT_EQ(WhyNotListening("127.0.0.1", 5432, "localhost", 5432), "");
  EXPECT_NE(WhyNotListening("db1.example", 5432, "localhost", 5432), "");
  EXPECT_NE(WhyNotListening("10.0.0.1", 5432, "*", 5433), "");
}

TEST(ListenPolicy, StandbysNeedAReplicationEntry) {
  EXPECT_TRUE(MayAdmitStandbys("local all all peer\nhostssl app,replication all all cert"));
  EXPECT_TRUE(MayAdmitStandbys("hostssl \\\n replication all all cert\n"));
  EXPECT_TRUE(MayAdmitStandbys("host @databases all all cert\n"));
  EXPECT_FALSE(
      MayAdmitStandbys("local replication all peer\nhost all all all md5 # replication\n"));
  EXPECT_FALSE(MayAdmitStandbys(""));
}

}  // namespace
}  // namespace pgquorum::consensus
