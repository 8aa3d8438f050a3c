// Backup files in memory.
#pragma once

#include <gtest/gtest.h>

#include <sstream>
#include <string>

#include "cli/backup/sealed_file.h"

namespace pgquorum::cli {

inline std::string Seal(const std::string& content, const std::string& passphrase,
                        FileCipher cipher = FileCipher::kAes256Gcm) {
  std::ostringstream file;
  SealedWriter writer(file);
  EXPECT_TRUE(writer.Begin(passphrase, cipher).ok() && writer.Write(content).ok() &&
              writer.End().ok());
  return file.str();
}

// The content, or the SQLSTATE.
inline std::string Unseal(const std::string& bytes, const std::string& passphrase) {
  std::istringstream file(bytes);
  SealedReader reader(file);
  std::string content;
  const Status begun = reader.Begin(passphrase);
  while (true) {
    const Result<std::string> more = begun.ok() ? reader.Read() : begun;
    if (!more.ok() || more.value().empty()) {
      return more.ok() ? content : more.status().sqlstate();
    }
    content += more.value();
  }
}

}  // namespace pgquorum::cli
