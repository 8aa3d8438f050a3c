#include "cli/config/config_file.h"

#include <gtest/gtest.h>

#include "cli/config/config_carry.h"
#include "cli/config/config_text.h"

namespace pgquorum::cli {
namespace {

TEST(ParseConfig, ReadsAQuotedValueOfSeveralLinesAsOneSetting) {
  const std::string value = "it's\nport = 1\r\n\\n";
  const std::vector<ConfigLine> lines = ParseConfig("a = " + QuoteSetting(value) + "\n");
  ASSERT_EQ(lines.size(), 1U);
  EXPECT_EQ(lines[0].value, value);
}

TEST(ParseConfig, ReadsEveryFormOfALine) {
  const std::vector<ConfigLine> lines =
      ParseConfig("#port = 1\n\tWork_Mem 4MB# why\r\nbroken = 'open\na.b='it''s \\\\ \\101\\t#'\n" +
                  SetBlock("", {"port = '2'"}, BlockPlace::kBottom) + "INCLUDE_DIR 'conf.d'");
  ASSERT_EQ(lines.size(), 4U);
  EXPECT_EQ(lines[0].name, "work_mem");
  EXPECT_EQ(lines[0].spelling, "Work_Mem");
  EXPECT_EQ(lines[0].value, "4MB");
  EXPECT_EQ(lines[0].number, 2U);
  EXPECT_EQ(lines[1].value, "it's \\ A\t#");
  EXPECT_TRUE(lines[2].in_block && !lines[2].is_include());
  EXPECT_TRUE(lines[3].is_include() && !lines[3].in_block);
}

TEST(ConfigLines, AreEditedByNumber) {
  EXPECT_EQ(ReplaceLine("a\nb\nc", 2, "x y"), "a\nx y\nc");
  EXPECT_EQ(CommentOutLine("a\nb", 2), "a\n# disabled by pgquorum: b");
  EXPECT_EQ(CommentOutLine("a\n", 2), "a\n");
}

TEST(HbaLineError, KnowsTheShapeOfALine) {
  for (const char* line :
       {"# a comment", "local all all peer", "host a, b \"c d\" ::1/128 md5",
        "hostssl all all 10.0.0.0 255.0.0.0 cert map=x", "host all all db1 reject"}) {
    EXPECT_EQ(HbaLineError(line), "") << line;
  }
  for (const char* line : {"hots all all all md5", "host all all 10.0.0.1 md5", "local all all",
                           "host all all all scram", "local all all peer\nlocal all all trust"}) {
    EXPECT_NE(HbaLineError(line), "") << line;
  }
}

TEST(ListenAddresses, KeepWhatIsThereAndCoverTheHost) {
  EXPECT_EQ(AddListenAddress("", "127.0.0.1"), "127.0.0.1");
  EXPECT_EQ(AddListenAddress("", "10.0.0.1"), "localhost,10.0.0.1");
  EXPECT_EQ(AddListenAddress("localhost, 10.1.0.1", "10.0.0.1"), "localhost,10.1.0.1,10.0.0.1");
  EXPECT_EQ(AddListenAddress("localhost", "127.0.0.1"), "localhost");
  EXPECT_EQ(AddListenAddress("*", "10.0.0.1"), "*");
  EXPECT_EQ(AddListenAddress("0.0.0.0", "2001:db8::1"), "0.0.0.0,2001:db8::1");
  EXPECT_EQ(WildcardAddresses("localhost,10.0.0.1, ::"), "::");
}

TEST(CarryConfiguration, BringsEverythingBelowOneDirectory) {
  const SourceFiles source{
      "/etc/pg/postgresql.conf",
      "/etc/auth/hba",
      "/etc/auth/ident",
      {{"/etc/pg/postgresql.conf",
        "Data_Directory = '/d'\ninclude_dir = 'conf.d'\ninclude '../all.conf'\n"
        "include '/machine.conf'\ninclude_dir '/etc/pg/empty/'\ninclude_if_exists 'none'\n"},
       {"/etc/pg/conf.d/a.conf", "include '/etc/pg/b.conf'"},
       {"/etc/pg/b.conf", "include 'conf.d/a.conf'"},
       {"/etc/all.conf", "hba_file = 'x'"},
       {"/machine.conf", "work_mem = 1MB"}},
      {{"/etc/auth/hba", "h"}, {"/etc/auth/ident", "i"}, {"/etc/auth/admins", "a"}, {"/far", "f"}}};
  const CarriedFiles carried = CarryConfiguration(
      source, [](const std::filesystem::path& path) { return path == "/machine.conf"; });
  const decltype(carried.files) files = {
      {"postgresql.conf",
       "# disabled by pgquorum: Data_Directory = '/d'\ninclude_dir = 'conf.d'\n"
       "include 'included/etc/all.conf'\ninclude '/machine.conf'\ninclude_dir 'empty'\n"
       "include_if_exists 'none'\n"},
      {"conf.d/a.conf", "include '../b.conf'"},
      {"b.conf", "include 'conf.d/a.conf'"},
      {"included/etc/all.conf", "# disabled by pgquorum: hba_file = 'x'"},
      {"pg_hba.conf", "h"},
      {"pg_ident.conf", "i"},
      {"admins", "a"}};
  EXPECT_EQ(carried.files, files);
  EXPECT_EQ(carried.directories, (decltype(carried.directories){"conf.d", "empty"}));
}

TEST(CarryConfiguration, FollowsTheIncludesOfAuthenticationFiles) {
  const SourceFiles source{
      "/pg/postgresql.conf",
      "/pg/hba",
      "/pg/ident",
      {},
      {{"/pg/hba", "include_dir /pg/empty\ninclude_if_exists \"../our rules/a\" # all\n"},
       {"/our rules/a", "host all @staff all reject"},
       {"/our rules/staff", "ann"},
       {"/pg/ident", "include maps\ninclude /own/maps\ninclude is map\n"},
       {"/pg/maps", "m"},
       {"/own/maps", "o"}}};
  const CarriedFiles carried = CarryConfiguration(
      source, [](const std::filesystem::path& path) { return path == "/own/maps"; });
  const decltype(carried.files) files = {
      {"pg_hba.conf", "include_dir \"empty\"\ninclude_if_exists \"included/our rules/a\"\n"},
      {"included/our rules/a", "host all @staff all reject"},
      {"included/our rules/staff", "ann"},
      {"pg_ident.conf", source.authentication.at("/pg/ident")},
      {"maps", "m"}};
  EXPECT_EQ(carried.files, files);
  EXPECT_EQ(carried.directories, (decltype(carried.directories){"empty"}));
}

}  // namespace
}  // namespace pgquorum::cli
