#include "cluster/stream/wal_codec.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "base/random.h"

namespace pgquorum::stream {
namespace {

std::string Noise(Random& random, std::size_t size, uint64_t alphabet = 256) {
  std::string bytes(size, '\0');
  std::ranges::generate(bytes, [&] { return static_cast<char>(random.Below(alphabet)); });
  return bytes;
}

TEST(WalCodec, MessagesOfAnySizeAndEntropyComeBack) {
  Random random(1);
  WalCompressor sender;
  WalDecompressor receiver;
  for (int i = 0; i < 400; ++i) {
    const std::size_t size = 1 + random.Below(kMaxMessageBytes >> random.Below(22));
    const std::string message = Noise(random, size, uint64_t{1} << random.Below(9));
    ASSERT_TRUE(receiver.Decompress(sender.Compress(message).value()).value() == message) << i;
  }
}

TEST(WalCodec, AMessageBuildsOnTheEarlierOnes) {
  Random random(2);
  WalCompressor sender;
  WalDecompressor receiver;
  const std::string skipped = Noise(random, 500);
  ASSERT_TRUE(receiver.Decompress(sender.Compress(Noise(random, 500)).value()).ok());
  ASSERT_TRUE(sender.Compress(skipped).ok());
  const std::string_view again = sender.Compress(skipped).value();
  EXPECT_LT(again.size(), 100U);
  EXPECT_EQ(receiver.Decompress(again).status().sqlstate(), "08P01");
}

TEST(WalCodec, DamageNeverGivesOtherBytes) {
  Random random(3);
  const std::string message = Noise(random, 300, 4);
  const std::string sent(WalCompressor().Compress(message).value());
  for (std::size_t i = 0; i < sent.size(); ++i) {
    EXPECT_FALSE(WalDecompressor().Decompress(sent.substr(0, i)).ok()) << i;
    std::string damaged = sent;
    damaged[i] ^= 0x10;
    WalDecompressor receiver;
    const Result<std::string_view> received = receiver.Decompress(damaged);
    EXPECT_TRUE(!received.ok() || received.value() == message) << i;
  }
}

}  // namespace
}  // namespace pgquorum::stream
