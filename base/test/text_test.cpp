#include <gtest/gtest.h>

#include "base/quoting.h"
#include "base/text_codes.h"

namespace pgquorum {
namespace {

TEST(Quoting, SettingsAsPostgresqlConfReadsThem) {
  EXPECT_EQ(QuoteSetting(""), "''");
  EXPECT_EQ(QuoteSetting("a 'b' \\ c"), "'a ''b'' \\\\ c'");
  EXPECT_EQ(QuoteSetting("one\ntwo\r\\n"), "'one\\ntwo\r\\\\n'");
  EXPECT_EQ(QuoteSetting(std::string("a\0b", 3)), "'ab'");
}

TEST(Quoting, ConninfoAsLibpqReadsIt) {
  EXPECT_EQ(QuoteConninfo("it's \\ so\n"), "'it\\'s \\\\ so\n'");
}

TEST(Base64, HasTwoAlphabets) {
  const std::string bytes = "\xfb\xff\xfe\x01";
  EXPECT_EQ(ToBase64(bytes), "+//+AQ==");
  EXPECT_EQ(ToBase64Url(bytes), "-__-AQ");
  EXPECT_EQ(FromBase64("+//+AQ=="), bytes);
  EXPECT_EQ(FromBase64Url("-__-AQ"), bytes);
}

TEST(Base64, RefusesWhatItWouldNotWrite) {
  for (const char* text : {"AQ", "AQ=", "AQ======", "====", "A===", "A=Q=", " AQ=", "-__-"}) {
    EXPECT_FALSE(FromBase64(text)) << text;
  }
  for (const char* text : {"A", "AQ==", "+//+"}) {
    EXPECT_FALSE(FromBase64Url(text)) << text;
  }
}

}  // namespace
}  // namespace pgquorum
