#include "base/statements/parser.h"

#include <gtest/gtest.h>

namespace pgquorum::statements {
namespace {

// A call as function(name=value|value …), an error as its message, offset and detail.
std::string Outcome(std::string_view text) {
  const Parsed parsed = Parse(text);
  if (const auto* error = std::get_if<ParseError>(&parsed)) {
    return error->status.message() + " @" + std::to_string(error->offset) + " " +
           error->status.detail();
  }
  const auto* call = std::get_if<Call>(&parsed);
  if (call == nullptr) {
    return "setting";
  }
  std::string shown = call->function + "(";
  for (const Argument& argument : call->arguments) {
    shown += (shown.back() == '(' ? "" : " ") + argument.name + "=";
    for (const std::string& value : argument.values) {
      shown += value + (&value == &argument.values.back() ? "" : "|");
    }
  }
  return shown + ")";
}

TEST(Statements, BecomeCallsWithNamedArguments) {
  EXPECT_EQ(Outcome("ALTER SYSTEM FAILOVER"), "failover()");
  EXPECT_EQ(Outcome("ALTER SYSTEM FORCE FAILOVER TO 'node2' WITH timeout = '5s', dry_run = true"),
            "force_failover(target=node2 timeout=5s dry_run=true)");
  EXPECT_EQ(Outcome("ALTER SYSTEM ADD NODE 'node4'\n AT 'h:5432'\n WITH ROLE = 'Follower';"),
            "add_node(node=node4 address=h:5432 role=follower)");
  EXPECT_EQ(Outcome("ALTER SYSTEM ADD REGION 'us-west' WITH NODES ('node1', 'node2')"),
            "add_region(name=us-west nodes=node1|node2)");
  EXPECT_EQ(Outcome("CREATE WORKLOAD POLICY P FOR WORKLOAD_TYPE='OLTP' ROUTE TO NODES ('a')"),
            "create_workload_policy(name=p workload_type=oltp nodes=a)");
  EXPECT_EQ(Outcome("ALTER SYSTEM SET ha_mode = 'active_active'"), "setting");
  EXPECT_EQ(Outcome("/* */ set session read_from_leader = true"), "setting");
}

TEST(Statements, CaseCommentsAndSemicolonMakeNoDifference) {
  EXPECT_EQ(Outcome("-- x\r\naLTer/* a /* b */ ' */node\t'Node1' set WEIGHT 3 ;  -- 3x capacity"),
            "set_node_weight(node=Node1 weight=3)");
}

TEST(Statements, QuotedTextStaysText) {
  EXPECT_EQ(Outcome("ALTER SYSTEM FENCE NODE \"a\"\"b\" WITH reason = 'it''s; -- \\'"),
            "fence_node(node=a\"b reason=it's; -- \\)");
  EXPECT_EQ(Outcome("ALTER SYSTEM CREATE ALERT a WHEN x.y = 'notify' -- c\n NOTIFY 'b', 'c'"),
            "create_alert(name=a condition=x.y = 'notify' notify=b|c)");
}

TEST(Statements, ErrorsNameThePlaceAndWhatCouldStandThere) {
  EXPECT_EQ(Outcome("ALTER SYSTEM FAILOVER ON 'a'"),
            "syntax error at or near \"ON\" @22 Expected TO, WITH or the end of the statement.");
  EXPECT_TRUE(
      Outcome("ALTER SYSTEM\u00A0FAILOVER").starts_with("syntax error at a no-break space"));
  EXPECT_EQ(Outcome("ALTER SYSTEM FAILOVER TO"),
            "syntax error at end of input @24 Expected a value.");
  EXPECT_EQ(Outcome("ALTER SYSTEM FAILOVER WITH dry_run = on, dry_run = off"),
            "syntax error at or near \"dry_run\" @41 Expected timeout.");
  EXPECT_EQ(Outcome("ALTER SYSTEM FAILOVER; SELECT 1"),
            "syntax error at or near \"SELECT\" @23 Expected the end of the statement.");
  EXPECT_EQ(Outcome("ALTER SYSTEM FAILOVER TO 'a"), "unterminated quoted string @25 ");
  EXPECT_EQ(Outcome("ALTER SYSTEM FAILOVER /* /* */"), "unterminated /* comment @22 ");
  EXPECT_EQ(Outcome(std::string(kMaxStatementBytes + 1, '(')),
            "statement is too long @0 The limit is 8192 bytes.");
}

TEST(Statements, AreRecognizedInAScript) {
  const std::string_view script = "SELECT ';'; ALTER NODE 'a' SET WEIGHT 1; ALTER SYSTEM SET x y";
  EXPECT_FALSE(IsAdministrationStatement(script, script.find('\'')));
  EXPECT_TRUE(IsAdministrationStatement(script, script.find("NODE")));
  EXPECT_FALSE(IsAdministrationStatement(script, script.size() - 1));
}

}  // namespace
}  // namespace pgquorum::statements
