// The secrets of a repository or backup file: one file each, in a directory.
#pragma once

#include <string>

#include "base/status.h"
#include "cli/common/files.h"

namespace pgquorum::cli {

// Each is empty if its file is missing.
struct Secrets {
  static Result<Secrets> Read(const fs::path& directory);
  // The directory that an option names; none if it is empty.
  static Result<Secrets> OfOption(const std::string& option);
  Status Write(const fs::path& directory) const;

  std::string passphrase;
  std::string s3_key;
  std::string s3_key_secret;
};

// 32 bytes, by Argon2id with 3 passes over 64 MiB in one lane. The salt has at least 8 bytes.
Result<std::string> DeriveKey(const std::string& passphrase, const std::string& salt);

}  // namespace pgquorum::cli
