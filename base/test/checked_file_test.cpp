#include "base/storage/checked_file.h"

#include <gtest/gtest.h>

#include <fstream>

#include "base/test/scratch.h"

namespace pgquorum::identity {
namespace {

Result<std::string> ReadBack(const std::string& bytes) {
  static const ScratchDirectory scratch;
  const std::string path = scratch.path() + "/checked";
  std::ofstream(path, std::ios::binary) << bytes;
  return ReadCheckedFile(path);
}

TEST(CheckedFile, GivesItsContentBack) {
  EXPECT_EQ(WithChecksum("123456789"), "crc32c e3069283\n123456789");
  EXPECT_EQ(ReadBack(WithChecksum("740 0/3000060")).value(), "740 0/3000060");
  EXPECT_EQ(ReadBack(WithChecksum("")).value(), "");
  EXPECT_EQ(ReadBack("740 0/3000060").value(), "740 0/3000060") << "of an earlier release";
}

TEST(CheckedFile, RefusesEachFlippedBitAndEachCut) {
  const std::string whole = WithChecksum("740 0/3000060");
  for (std::size_t bit = 0; bit < whole.size() * 8; ++bit) {
    std::string flipped = whole;
    flipped[bit / 8] = static_cast<char>(flipped[bit / 8] ^ (1 << (bit % 8)));
    EXPECT_EQ(ReadBack(flipped).status().sqlstate(), "XX001") << bit;
    EXPECT_EQ(ReadBack(whole.substr(0, bit / 8)).status().sqlstate(), "XX001") << bit;
  }
}

}  // namespace
}  // namespace pgquorum::identity
