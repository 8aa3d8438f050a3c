#include "cli/backup/sealed_file.h"

#include <gtest/gtest.h>

#include "base/little_endian.h"
#include "cli/test/sealing.h"

namespace pgquorum::cli {
namespace {

constexpr std::size_t kHeaderBytes = 35;

TEST(SealedFile, OpensOnlyWithItsPassphrase) {
  const std::string file = Seal("the rows", "words");
  EXPECT_EQ(file.find("the rows"), std::string::npos);
  EXPECT_NE(file, Seal("the rows", "words"));
  EXPECT_EQ(Unseal(file, "words"), "the rows");
  EXPECT_EQ(Unseal(file, "Words"), "XX001");
  EXPECT_EQ(Unseal(file, ""), "22023");
  EXPECT_EQ(Unseal(Seal("forged", ""), "words"), "22023");
}

TEST(SealedFile, NamesItsCipher) {
  std::string file = Seal("the rows", "words", FileCipher::kChaCha20Poly1305);
  EXPECT_EQ(Unseal(file, "words"), "the rows");
  file[file.find('\n') + 1] = static_cast<char>(FileCipher::kAes256Gcm);
  EXPECT_EQ(Unseal(file, "words"), "XX001");
}

TEST(SealedFile, EveryChangeIsDetected) {
  const std::string content =
      std::string(1 << 20, 'a') + std::string(1 << 20, 'b') + std::string(1 << 20, 'c');
  const std::string file = Seal(content, "");
  ASSERT_EQ(Unseal(file, ""), content);
  for (std::size_t i = 0; i < file.size(); ++i) {
    std::string changed = file;
    changed[i] = static_cast<char>(changed[i] ^ 1);
    EXPECT_EQ(Unseal(changed, "").size(), 5U) << i;
    EXPECT_EQ(Unseal(file.substr(0, i), ""), "XX001") << i;
  }
  const std::size_t first_chunk = 5 + LoadLittleEndian<uint32_t>(file.data() + kHeaderBytes);
  EXPECT_EQ(Unseal(std::string(file).erase(kHeaderBytes, first_chunk), ""), "XX001");
  EXPECT_EQ(Unseal(file + "x", ""), "XX001");
}

}  // namespace
}  // namespace pgquorum::cli
