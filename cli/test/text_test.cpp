#include <gtest/gtest.h>

#include "cli/text/display.h"
#include "cli/text/help.h"
#include "cli/text/script.h"

namespace pgquorum::cli {
namespace {

using Texts = std::vector<std::string>;

Texts Statements(std::string_view script, bool standard_strings = true) {
  Texts texts;
  ScriptReader reader(script);
  while (const auto statement = reader.Next(standard_strings)) {
    texts.emplace_back(statement->text);
  }
  return texts;
}

TEST(Script, SemicolonsInQuotesCommentsAndParenthesesEndNothing) {
  for (const std::string first :
       {"SELECT ';', 'it''s;'", R"(SELECT "a;""b")", R"(SELECT E'\';', e'a''\';')", R"(SELECT '\')",
        "SELECT $$;$$, $a$ $$; $a$", "SELECT /* ; /* ; */ ; */ 1", "SELECT -- ;\n1", "SELECT $1",
        "SELECT a$b$", R"(SELECT date'\')",
        "CREATE RULE r AS ON INSERT TO t DO (SELECT 1; SELECT 2)",
        ("create or replace function f(begin int) returns int begin atomic select case when true "
         "then 1 end; select 2; end"),
        "CREATE FUNCTION begin() RETURNS int RETURN CASE WHEN true THEN 1 END", "BEGIN"}) {
    EXPECT_EQ(Statements(first + " ;SELECT 2"), (Texts{first, "SELECT 2"}));
  }
}

TEST(Script, BackslashesEscapeWithoutStandardStrings) {
  EXPECT_EQ(Statements(R"(SELECT '\';'; x)", false), (Texts{R"(SELECT '\';')", "x"}));
}

TEST(Script, BlanksCommentsAndEmptyStatementsAreLeftOut) {
  EXPECT_EQ(Statements(" ;; -- a\n/* b */ ;"), Texts{});
  ScriptReader reader("-- a\n\nSELECT\n1 -- b\n;\nSELECT 2");
  EXPECT_EQ(reader.Next().value_or(ScriptStatement()).line, 3U);
  EXPECT_EQ(reader.Next().value_or(ScriptStatement()).line, 6U);
}

TEST(Script, WhatIsUnterminatedGoesToTheServer) {
  for (const std::string rest : {"/* a; b", "SELECT 'a; b", "SELECT $x$ a; b", "SELECT (a; b"}) {
    EXPECT_EQ(Statements("SELECT 1; " + rest), (Texts{"SELECT 1", rest}));
  }
}

TEST(Script, OnlyWhatPostgresCannotParseNeedsExecute) {
  const auto needs = [](const char* text) {
    return ScriptReader(text).Next().value_or(ScriptStatement()).needs_execute;
  };
  for (const char* text : {"ALTER SYSTEM FAILOVER TO 'a'", "alter /* x */ System\nfence node 'a'",
                           "ALTER NODE 'a' SET WEIGHT 3", "CREATE WORKLOAD POLICY p"}) {
    EXPECT_TRUE(needs(text)) << text;
  }
  for (const char* text : {"ALTER SYSTEM SET ha_mode = 'x'", "alter system reset all", "ALTER",
                           "ALTER TABLE node ADD a int", "SELECT 'ALTER SYSTEM FAILOVER'"}) {
    EXPECT_FALSE(needs(text)) << text;
  }
}

TEST(Display, WhatATerminalWouldObeyIsReplaced) {
  EXPECT_EQ(OneLine("a\033[2Jb\rc\nd\te \n"), "a?[2Jb?c d e");
  EXPECT_EQ(Printable("\xC2\x9B"
                      "1m\n"),
            "?1m\n");  // CSI as one character
  EXPECT_EQ(Printable("\x9B|\xC0\x9B|\xE2\x82|\xED\xA0\x80"), "?|?\?|?\?|?\?\?");
  EXPECT_EQ(Printable(std::string{'\xE2', '\x80', '\xAE'}), "?");  // right-to-left override
  EXPECT_EQ(Printable("naïve 東京"), "naïve 東京");
}

TEST(Display, ColumnsAlignByWidthOnTheScreen) {
  EXPECT_EQ(FormatTable({"zone", "n"},
                        {{{"東京都"}, {"1", Tone::kPlain, true}},
                         {{"e\u0301\033"}, {"100", Tone::kGood, true}}},
                        false),
            "zone      n\n"
            "東京都    1\n"
            "e\u0301?      100\n");
}

TEST(Display, ColorTakesNoWidth) {
  EXPECT_EQ(FormatTable({"abc", "d"}, {{{"x", Tone::kBad}, {"y"}}}, true),
            "\033[2mabc\033[0m  \033[2md\033[0m\n\033[31mx\033[0m    y\n");
}

TEST(Display, ProgressStaysWithinItsBar) {
  EXPECT_EQ(FormatProgress(1 << 20, 4 << 20), "[#####...............]  25%  1.0 MiB of 4.0 MiB");
  EXPECT_EQ(FormatProgress(9, 8), "[####################] 100%  9 B of 8 B");
  EXPECT_EQ(FormatProgress(1536, 0), "1.5 KiB");
}

CommandHelp SmallProgram() {
  const OptionHelp url{{"--url"}, "", "Where", true, false, "", {}};
  const OptionHelp mode{{"--mode"}, "", "How", true, false, "fast", {"fast", "smart"}};
  const OptionHelp shell{{}, "shell", "Which", true, true, "", {"bash", "zsh"}};
  const CommandHelp stop{{"stop", "halt"}, ".Stop \\ it", {url, mode}, {}};
  return {{"pgquorum"},
          "",
          {url},
          {{{"node"}, "One node", {}, {stop}}, {{"completion"}, "Script", {shell}, {}}}};
}

TEST(Completion, OffersCommandsOptionsAndChoices) {
  const CommandHelp program = SmallProgram();
  EXPECT_EQ(CompleteWord(program, {"no"}), "node\tOne node\n");
  EXPECT_EQ(CompleteWord(program, {"--url", "node", "c"}), "completion\tScript\n");
  EXPECT_EQ(CompleteWord(program, {"--url", "=", "x", "node", "halt", "--m"}), "--mode\tHow\n");
  EXPECT_EQ(CompleteWord(program, {"node", "stop", "--mode", "s"}), "smart\t\n");
  EXPECT_EQ(CompleteWord(program, {"completion", ""}), "bash\t\nzsh\t\n");
  EXPECT_EQ(CompleteWord(program, {"completion", "bash", ""}), "");
  EXPECT_EQ(CompleteWord(program, {"node", "stop", "--url", ""}), "");
}

TEST(Manual, DescribesEachCommandOnceAndEscapesItsText) {
  const std::string page = ManualPage(SmallProgram(), "1.0");
  EXPECT_NE(page.find(".SS \\&pgquorum node stop|halt\n\\&.Stop \\e it.\n"), std::string::npos);
  EXPECT_NE(page.find("How (default: fast)"), std::string::npos);
  EXPECT_EQ(page.find("\\-\\-url"), page.rfind("\\-\\-url"));
}

}  // namespace
}  // namespace pgquorum::cli
