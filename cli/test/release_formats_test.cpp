// Backup files and the record of a major upgrade, as release 0.2.0 wrote them.
#include <gtest/gtest.h>

#include <string>

#include "base/test/release_golden.h"
#include "cli/test/sealing.h"
#include "cli/upgrade/upgrade_record.h"

namespace pgquorum::cli::release {
namespace {

// Each file has a random salt, so they are only read.
TEST(ReleaseFormats, SealedFiles) {
  const std::string two_chunks = std::string(1 << 20, 'a') + "the end";
  const auto expect = [&](const char* name, const std::string& passphrase, FileCipher cipher) {
    const std::string file = ReleaseBytes(name, Seal(two_chunks, passphrase, cipher));
    EXPECT_TRUE(Unseal(file, passphrase) == two_chunks) << name;
  };
  expect("backup_file_plain.bin", "", FileCipher::kAes256Gcm);
  expect("backup_file_aes.bin", "words", FileCipher::kAes256Gcm);
  expect("backup_file_chacha.bin", "words", FileCipher::kChaCha20Poly1305);
}

TEST(ReleaseFormats, MajorUpgrade) {
  ExpectReleaseCodec(
      std::string("state_") + UpgradeRecord::kFile + ".txt",
      UpgradeRecord{"/old/bin", "/new/bin", "/new/data", true, false, true},
      [](const UpgradeRecord& record) { return record.Format(); }, UpgradeRecord::Parse);
}

}  // namespace
}  // namespace pgquorum::cli::release
