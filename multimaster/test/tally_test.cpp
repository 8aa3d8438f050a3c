#include "multimaster/crdt/tally.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "base/random.h"

#include "base/pure.h"

namespace pgquorum::crdt {
namespace {

using replication::SiteId;

Amount Number(std::string_view text) {
  return Decimal::Parse(text);
}

std::string SumOf(const Tally& tally) {
  Amount sum = tally.Sum();
  return sum ? sum->ToString() : "NULL";
}

Tally Both(Tally a, const Tally& b) {
  a.Join(b);
  return a;
}

Tally After(Tally tally, uint16_t site, std::string_view from, std::string_view to) {
  tally.Change(SiteId(site), Number(from), Number(to));
  return tally;
}

TEST(Decimal, AddsLikeIntegers) {
  Random random(1);
  for (int i = 0; i < 2000; ++i) {
    int64_t a = static_cast<int64_t>(random.Below(2001)) - 1000;
    int64_t b = static_cast<int64_t>(random.Below(2001)) - 1000;
    Decimal x = *Number(std::to_string(a));
    Decimal y = *Number(std::to_string(b));
    ASSERT_EQ((x + y).ToString(), std::to_string(a + b));
    ASSERT_EQ((x - y).ToString(), std::to_string(a - b));
  }
}

TEST(Decimal, KeepsScalesAndHasNoLimit) {
  EXPECT_EQ((*Number("0.05") - *Number("1.5")).ToString(), "-1.45");
  EXPECT_EQ((*Number("-1.50") + *Number("1.5")).ToString(), "0.00");
  EXPECT_EQ((*Number(std::string(50, '9')) + *Number("1")).ToString(), "1" + std::string(50, '0'));
  EXPECT_TRUE(Number("-99.99")->IsBelow(2));
  EXPECT_FALSE(Number("100")->IsBelow(2));
  EXPECT_TRUE(Number("0.09")->IsBelow(-1));
  EXPECT_FALSE(Number("0.10")->IsBelow(-1));
}

TEST(Decimal, TakesOnlyWhatItWrites) {
  for (const char* text : {"", "-", "-0", "01", ".5", "5.", "1.2.3", "1e3", "+1", "NaN", " 1"}) {
    EXPECT_FALSE(Number(text)) << text;
  }
}

TEST(Tally, HasOneEncoding) {
  Tally tally = After(Tally::Started(SiteId(1), Number("10")), 2, "10", "8.5");
  using std::string_literals::operator""s;
  std::string golden = "\x80\x01\x02\x81\x80\x04\x01\x02"s + "10\x00\x01"s + "0" +
                       "\x82\x80\x08\x01\x04-1.5\x00\x01"s + "0";
  EXPECT_EQ(tally.Encode(), golden);
  EXPECT_EQ(SumOf(Tally::Decode(golden).value()), "8.5");
  EXPECT_EQ(Tally().Encode(), kEmptyTally);
  for (std::size_t size = 0; size < golden.size(); ++size) {
    EXPECT_FALSE(Tally::Decode(golden.substr(0, size)).ok());
  }
  EXPECT_FALSE(Tally::Decode(golden + "0").ok());
}

TEST(Tally, AStartCountsOnceWhoeverKnowsItsSite) {
  Tally named = Tally::Started(SiteId(1), Number("10"));
  Tally nameless = Tally::Started(SiteId(), Number("10"));
  EXPECT_EQ(SumOf(Both(After(named, 1, "10", "11"), After(nameless, 2, "10", "12"))), "13");
  EXPECT_EQ(SumOf(Both(After(named, 1, "10", "NULL"), nameless)), "NULL");
  EXPECT_EQ(SumOf(Both(named, Tally::Started(SiteId(2), Number("10")))), "20");
}

TEST(Tally, NullCancelsWhatItHasSeenOnce) {
  Tally ten = Tally::Started(SiteId(1), Number("10"));
  Tally null = Both(After(ten, 1, "10", "NULL"), After(ten, 2, "10", "NULL"));
  EXPECT_EQ(SumOf(null), "NULL");
  EXPECT_EQ(SumOf(Both(null, After(ten, 3, "10", "11"))), "1");
  EXPECT_EQ(SumOf(Both(After(null, 1, "NULL", "5"), After(null, 2, "NULL", "0"))), "5");
}

TEST(Tally, SitesCorrectASumOnce) {
  Tally one = Tally::Started(SiteId(1), Number("1"));
  Tally oversold = Both(After(one, 1, "1", "0"), After(one, 2, "1", "0"));
  EXPECT_EQ(SumOf(oversold), "-1");
  EXPECT_EQ(SumOf(After(oversold, 1, "0", "5")), "4");
  Tally elsewhere = oversold;
  oversold.Correct(Number("0"));
  elsewhere.Correct(Number("0"));
  EXPECT_EQ(SumOf(Both(After(oversold, 1, "0", "5"), After(elsewhere, 2, "0", "5"))), "10");
}

TEST(Tally, JoinsInAnyOrder) {
  Random random(2);
  auto any = [&] { return Number(random.Chance(1, 5) ? "NULL" : std::to_string(random.Below(9))); };
  for (int round = 0; round < 100; ++round) {
    std::vector<Tally> at;
    for (uint16_t site = 1; site <= 3; ++site) {
      at.push_back(Tally::Started(random.Chance(1, 4) ? SiteId() : SiteId(site), any()));
    }
    for (int step = 0; step < 12; ++step) {
      std::size_t i = random.Below(3);
      Amount to = any();
      at[i].Correct(any());
      at[i].Change(SiteId(static_cast<uint16_t>(i + 1)), at[i].Sum(), to);
      ASSERT_TRUE(SameAmount(at[i].Sum(), to));
      std::string all = Both(Both(at[0], at[1]), at[2]).Encode();
      ASSERT_EQ(Both(at[2], Both(at[0], at[1])).Encode(), all);
      ASSERT_EQ(Both(Both(at[2], at[1]), Both(at[0], at[1])).Encode(), all);
      ASSERT_TRUE(Tally::Decode(all).ok());
      at[i].Join(at[random.Below(3)]);
    }
  }
}

}  // namespace
}  // namespace pgquorum::crdt
