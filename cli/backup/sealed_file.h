// The file of `pgquorum backup full --output`: a byte stream in numbered chunks, each compressed
// with Zstandard and sealed with an AEAD cipher (docs/design/0049-backup.md).
#pragma once

#include <cstdint>
#include <istream>
#include <ostream>
#include <string>
#include <string_view>

#include "base/status.h"

namespace pgquorum::cli {

// As in the header of an encrypted file.
enum class FileCipher : char { kAes256Gcm = 1, kChaCha20Poly1305 = 2 };

class SealedWriter {
 public:
  explicit SealedWriter(std::ostream& out) : out_(out) {}

  // Without a passphrase anybody can read the file, and damage is still detected.
  Status Begin(const std::string& passphrase, FileCipher cipher = FileCipher::kAes256Gcm);
  Status Write(std::string_view bytes);
  // A file without this last chunk does not open.
  Status End();

 private:
  Status WriteChunk(std::string_view plain, bool last);

  std::ostream& out_;
  std::string header_;
  std::string key_;
  std::string pending_;
  uint64_t chunks_ = 0;
};

// Errors are XX001, and 22023 for a missing or needless passphrase.
class SealedReader {
 public:
  explicit SealedReader(std::istream& in) : in_(in) {}

  Status Begin(const std::string& passphrase);
  // The next bytes, once they are authenticated; empty after the last.
  Result<std::string> Read();

 private:
  std::string ReadBytes(std::size_t count);

  std::istream& in_;
  std::string header_;
  std::string key_;
  uint64_t chunks_ = 0;
  bool ended_ = false;
};

}  // namespace pgquorum::cli
