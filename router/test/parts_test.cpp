#include <gtest/gtest.h>

#include "base/text_codes.h"
#include "router/balancer.h"
#include "router/budget.h"
#include "router/session_control.h"
#include "router/query_class.h"
#include "router/scram.h"
#include "router/sim/network.h"

namespace pgquorum::router {
namespace {

TEST(TextCodes, MatchTheVectorsOfRfc4648) {
  for (const auto& [bytes, text] : std::map<std::string, std::string>{
           {"", ""}, {"f", "Zg=="}, {"fo", "Zm8="}, {"foo", "Zm9v"}, {"foobar", "Zm9vYmFy"}}) {
    EXPECT_EQ(ToBase64(bytes), text);
    EXPECT_EQ(FromBase64(text), bytes);
    EXPECT_EQ(FromHex(ToHex(bytes)), bytes);
  }
  EXPECT_EQ(ToHex("fo\xff"), "666fff");
  EXPECT_FALSE(FromHex("666") || FromHex("6g") || FromBase64("Z") || FromBase64("Z=g="));
}

TEST(Codec, AnAppendedFieldIsAbsentForAnEarlierRelease) {
  const std::string released = Encode(uint64_t{7});
  const std::string present = Encode(ParseContext{7, 9});
  EXPECT_EQ(Encode(ParseContext{7}), released);
  EXPECT_FALSE(Decode<ParseContext>(released).value_or(ParseContext{0, 1}).time);
  EXPECT_EQ(Decode<ParseContext>(present).value_or(ParseContext()).time.value_or(0), 9);
  EXPECT_EQ(Decode<uint64_t>(present), 7U);
}

TEST(QueryClass, ReadsAreKnownByTheirFirstWords) {
  for (const char* sql : {"select 1", " /* a /* b */ */ -- c\n(WITH x", "TABLE t", "VALUES (1)",
                          "BEGIN READ ONLY", "start transaction deferrable, read only;"}) {
    EXPECT_EQ(Classify(sql), QueryClass::kRead) << sql;
  }
  for (const char* sql : {"", "/* select", "selection", "BEGIN", "BEGIN READ ONLY, READ WRITE",
                          "BEGIN; SET TRANSACTION READ ONLY", "INSERT INTO t SELECT 1"}) {
    EXPECT_EQ(Classify(sql), QueryClass::kOther) << sql;
  }
}

TEST(QueryClass, OnlyALoneBeginCanBeRepeated) {
  EXPECT_TRUE(OnlyBegins("BEGIN") && OnlyBegins("start transaction read only, deferrable; -- c"));
  EXPECT_FALSE(OnlyBegins("BEGIN; DELETE FROM t") || OnlyBegins("SELECT") ||
               OnlyBegins("BEGIN;;x"));
}

TEST(QueryClass, AnEffectOnTheBlockIsCertainOnlyInSimpleCases) {
  EXPECT_EQ(EffectOn("INSERT INTO t VALUES (';'); SAVEPOINT a"), BlockEffect::kNone);
  EXPECT_EQ(EffectOn("BEGIN; SELECT 1;"), BlockEffect::kBegins);
  EXPECT_EQ(EffectOn("/**/ commit work ;"), BlockEffect::kEnds);
  for (const char* sql : {"COMMIT AND CHAIN", "ROLLBACK TO a", "END; SELECT 1",
                          "SELECT 1; -- x\nBEGIN", "PREPARE TRANSACTION 'a'"}) {
    EXPECT_EQ(EffectOn(sql), BlockEffect::kUncertain) << sql;
  }
  EXPECT_EQ(Combine(BlockEffect::kBegins, BlockEffect::kNone), BlockEffect::kBegins);
  EXPECT_EQ(Combine(BlockEffect::kEnds, BlockEffect::kNone), BlockEffect::kUncertain);
}

// In each round, one router opens or closes backends as far as its allowance says.
TEST(Budget, RoutersSettleOnFairSharesOfWhatIsNotPinned) {
  for (uint64_t seed = 0; seed < 500; ++seed) {
    Random random(seed);
    std::map<uint64_t, RouterUse> routers = {
        {0, {.pinned = 27, .own = 1}}, {1, {.own = 1}}, {2, {.own = 1}}};
    std::array<uint32_t, 3> wanted = {};
    for (uint64_t round = 0; round < 60; ++round) {
      const uint64_t id = round < 40 ? random.Below(3) : round % 3;
      wanted[id] = round < 40 ? static_cast<uint32_t>(random.Below(80)) : wanted[id];
      routers[id].shared =
          std::min(wanted[id], AllowanceOf(id, routers, 100).limit - routers[id].pinned);
      routers[id].demand.waits = routers[id].shared < wanted[id];
    }
    for (const auto& [id, use] : routers) {
      EXPECT_GE(use.shared, std::min(wanted[id], 20U)) << seed;
    }
    EXPECT_EQ(routers[0].shared + routers[1].shared + routers[2].shared,
              std::min(wanted[0] + wanted[1] + wanted[2], 60U))
        << seed;
  }
}

TEST(QueryClass, OnlyOwnStatementsBecomeCalls) {
  const std::string call = AsExecuteCall("alter node 'a''b' set weight 1").value_or("");
  EXPECT_NE(call.find(ToHex("'a''b'")), std::string::npos);
  for (const char* sql :
       {"ALTER SYSTEM SET a = 1", "ALTER TABLE t ADD n int", "CREATE TABLE workload ()"}) {
    EXPECT_FALSE(AsExecuteCall(sql)) << sql;
  }
}

class ScramTest : public testing::Test {
 protected:
  sim::Network crypto_{1, nullptr};
};

TEST_F(ScramTest, ARemovedChannelBindingIsNoticed) {
  EXPECT_TRUE(ScramServer(crypto_, "", "", "").Begin("SCRAM-SHA-256", "y,,n=,r=a").ok());
  ScramServer with_tls(crypto_, "", "", "hash");
  EXPECT_EQ(with_tls.Begin("SCRAM-SHA-256", "y,,n=,r=a").status().sqlstate(), "28000");
  EXPECT_EQ(with_tls.Begin("SCRAM-SHA-256-PLUS", "n,,n=,r=a").status().sqlstate(), "08P01");
}

TEST_F(ScramTest, AnUnknownRoleHasAStableSaltAndFailsAtTheEnd) {
  const auto first = [](ScramServer& server) {
    return server.Begin("SCRAM-SHA-256-PLUS", "p=tls-server-end-point,,n=,r=a").value();
  };
  ScramServer server(crypto_, "", "nobody", "hash");
  ScramServer again(crypto_, "", "nobody", "other hash");
  const std::string answer = first(server);
  EXPECT_EQ(answer, first(again));
  const std::string last = "c=" + ToBase64("p=tls-server-end-point,,hash") + "," +
                           answer.substr(0, answer.find(',')) +
                           ",p=" + ToBase64(std::string(32, 'x'));
  EXPECT_EQ(server.Finish(last).status().sqlstate(), "28P01");
  EXPECT_EQ(again.Finish(last).status().message(), "SCRAM channel binding check failed");
}

class BalancerTest : public testing::Test {
 protected:
  BalancerTest() {
    for (uint32_t id = 1; id <= 4; ++id) {
      DataNode& node = topology_.nodes.emplace_back();
      node.id = node.weight = id;
      node.health_score = 100;
      node.takes_reads = true;
    }
    for (const DataNode& node : topology_.nodes) {
      candidates_.push_back({&node, node.id == 1, {2, 100}, 0});
    }
  }

  // By node; 0 is the fallback to the primary.
  std::map<uint64_t, int> Shares(int reads, const ReadRequest& request = {}) {
    Balancer balancer;
    std::map<uint64_t, int> shares;
    for (int i = 0; i < reads; ++i) {
      const DataNode* node = balancer.Choose(topology_, candidates_, request);
      ++shares[node == nullptr ? 0 : node->id];
    }
    return shares;
  }

  Topology topology_;
  std::vector<Candidate> candidates_;
};
using Counts = std::map<uint64_t, int>;

TEST_F(BalancerTest, HealthBasedNeedsAScoreAboveTheMinimum) {
  topology_.mode = BalanceMode::kHealthBased;
  topology_.min_health_score = 80;
  topology_.nodes[1].health_score = 90;
  topology_.nodes[2].health_score = 80;
  EXPECT_EQ(Shares(58), (Counts{{2, 18}, {4, 40}}));
}

TEST_F(BalancerTest, OnlyStandbysOfThePrimarysTimelineWithTheClientsCommitsServe) {
  candidates_[1].position = {1, 500};
  candidates_[2].position = {2, 99};
  EXPECT_EQ(Shares(4, {.min_position = {1, 400}}), (Counts{{3, 2}, {4, 2}}));
  EXPECT_EQ(Shares(4, {.min_position = {2, 100}}), (Counts{{4, 4}}));
  EXPECT_EQ(Shares(4, {.min_position = {2, 101}}), (Counts{{0, 4}}));
}

TEST_F(BalancerTest, ALaggingStandbyGetsNoReadsWhileThePrimaryIsPaused) {
  candidates_[1].lags = true;
  candidates_.erase(candidates_.begin());
  EXPECT_EQ(Shares(4), (Counts{{3, 2}, {4, 2}}));
}

TEST_F(BalancerTest, OnlyARequestThatMayWaitTriesAStandbyAheadOfItsHeartbeat) {
  candidates_[1].keeps_up = true;
  EXPECT_EQ(Shares(2, {.min_position = {2, 101}}), (Counts{{0, 2}}));
  EXPECT_EQ(Shares(2, {.min_position = {2, 101}, .may_wait = true}), (Counts{{2, 2}}));
}

TEST_F(BalancerTest, AnOlapPolicyReservesItsNodes) {
  topology_.nodes[3].olap = true;
  EXPECT_EQ(Shares(4), (Counts{{2, 2}, {3, 2}}));
  EXPECT_EQ(Shares(4, {.workload = Workload::kOlap, .min_position = {}}), (Counts{{4, 4}}));
}

}  // namespace
}  // namespace pgquorum::router
