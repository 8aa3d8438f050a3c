#include "monitoring/alerts/condition.h"

#include <gtest/gtest.h>

#include "monitoring/alerts/rule.h"

namespace pgquorum::alerts {
namespace {

Truth Evaluated(const std::string& text) {
  Instance cluster;
  cluster.Set("cluster.has_quorum", true);
  Instance node("Node1");
  node.Set("node.name", std::string("Node1"));
  node.Set("node.status", std::string("failed"));
  node.Set("node.health_score", 70.0);
  return Condition::Parse(text).value().Evaluate(cluster, node);
}

TEST(Condition, TheDocumentedConditionsKeepTheirTextAndGetTheirSeverity) {
  for (const auto& [text, severity] : {std::pair("cluster.has_quorum = false", Severity::kCritical),
                                       {"node.status = 'failed'", Severity::kCritical},
                                       {"replication.lag_ms > 5000", Severity::kWarning},
                                       {"node.health_score < 70", Severity::kWarning}}) {
    const Condition condition = Condition::Parse(text).value();
    EXPECT_EQ(condition.text(), text);
    EXPECT_EQ(DefaultSeverity(condition), severity) << text;
  }
}

TEST(Condition, CaseCommentsAndLineBreaksMakeNoDifference) {
  const auto parsed = Condition::Parse(
      "not(NODE.Status!='FAILED'-- or\r\n oR/* a /* nested ' */ one */replication.LAG_MS>=-.50);");
  EXPECT_EQ(parsed.value().text(), "NOT (node.status <> 'failed' OR replication.lag_ms >= -0.5)");
}

TEST(Condition, EvaluatesAsSqlDoes) {
  for (const char* text :
       {"node.health_score <= 70", "node.health_score >= 70", "node.health_score < 70.5",
        "node.health_score = 70", "node.name = 'NODE1'", "cluster.has_quorum",
        "cluster.has_quorum OR cluster.has_quorum AND NOT cluster.has_quorum",
        "replication.lag_ms > 1 OR node.status = 'failed'", "replication.lag_ms IS NULL",
        "node.status IS NOT NULL"}) {
    EXPECT_EQ(Evaluated(text), Truth::kTrue) << text;
  }
  for (const char* text :
       {"node.health_score < 70", "node.health_score > 70", "node.status <> 'failed'",
        "(cluster.has_quorum OR cluster.has_quorum) AND NOT cluster.has_quorum",
        "replication.lag_ms > 1 AND cluster.has_quorum = false"}) {
    EXPECT_EQ(Evaluated(text), Truth::kFalse) << text;
  }
  for (const char* text : {"replication.lag_ms > 1", "NOT replication.lag_ms > 1",
                           "replication.lag_ms > 1 AND cluster.has_quorum"}) {
    EXPECT_EQ(Evaluated(text), Truth::kUnknown) << text;
  }
}

TEST(Condition, AnErrorHasItsCodeAndPosition) {
  for (const auto& [text, sqlstate, position] :
       {std::tuple("", "42601", 1),
        {"node.status", "42601", 12},
        {"node.status == 'failed'", "42601", 13},
        {"node.status = 'failed", "42601", 15},
        {"node.drained /* a", "42601", 14},
        {"(node.drained", "42601", 14},
        {"node.drained node.drained", "42601", 14},
        {"node.drained; node.drained", "42601", 15},
        {"replication.lag_ms > 5s", "42601", 22},
        {"replication.lag_ms > -inf", "42601", 22},
        {"/* \xc3\xa4 */ node.state = 1", "42703", 9},
        {"node.status = failed", "42804", 15},
        {"node.status < 'failed'", "42804", 13},
        {"node.health_score < '70'", "42804", 21},
        {"node.drained AND failover.failed", "42804", 18},
        {"node.status = 'down'", "22023", 15},
        {"node.status = 'healthy, degraded'", "22023", 15}}) {
    const Status status = Condition::Parse(text).status();
    EXPECT_EQ(status.sqlstate(), sqlstate) << text;
    EXPECT_EQ(status.detail(),
              "The error is at character " + std::to_string(position) + " of the condition.")
        << text;
  }
}

TEST(Condition, LengthAndDepthAreLimited) {
  const auto nested = [](std::size_t depth) {
    return Condition::Parse(std::string(depth, '(') + "node.drained" + std::string(depth, ')'));
  };
  EXPECT_TRUE(nested(16).ok());
  EXPECT_EQ(nested(17).status().sqlstate(), "54001");
  EXPECT_EQ(nested(100'000).status().sqlstate(), "54000");
  std::string text = "node.drained";
  while (text.size() <= Condition::kMaxTextBytes) {
    EXPECT_TRUE(Condition::Parse(text + std::string(500, ' ')).ok());
    text += " OR node.drained";
  }
  EXPECT_EQ(Condition::Parse(text).status().sqlstate(), "54000");
}

TEST(Condition, DescribesEachSubjectOnce) {
  Instance node("node1");
  node.Set("node.health_score", 12.5, "its disk is full");
  const auto condition =
      Condition::Parse("node.health_score < 70 AND node.health_score > 0 OR node.drained");
  EXPECT_EQ(condition.value().Describe(Instance(), node),
            "node.health_score = 12.5 (its disk is full), node.drained = NULL");
}

}  // namespace
}  // namespace pgquorum::alerts
