#include "cli/backup/secrets.h"

#include <argon2.h>

#include "cli/common/console.h"
#include "backup/repository.h"
#include "backup/text.h"
#include "base/storage/files.h"

namespace pgquorum::cli {
namespace {

constexpr std::pair<const char*, std::string Secrets::*> kSecretFiles[] = {
    {backup::kPassphraseFile, &Secrets::passphrase},
    {backup::kS3KeyFile, &Secrets::s3_key},
    {backup::kS3SecretFile, &Secrets::s3_key_secret}};

// Editors add a byte order mark and line ends, which the file on another machine may lack.
Result<std::string> ReadSecret(const fs::path& file) {
  constexpr std::size_t kMaxBytes = 4096;
  constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";
  const Result<std::optional<std::string>> read = identity::ReadFileIfThere(file, kMaxBytes);
  if (!read.ok() || !read.value()) {
    return read.ok() ? Result<std::string>(std::string()) : read.status();
  }
  std::string text = read.value().value_or("");
  text.erase(0, text.starts_with(kByteOrderMark) ? kByteOrderMark.size() : 0);
  text.erase(text.find_last_not_of(" \t\r\n") + 1);
  if (text.empty() || backup::HasControlCharacter(text)) {
    return InvalidArgument(file.string() + " must hold one line of UTF-8 text");
  }
  return text;
}

}  // namespace

Result<Secrets> Secrets::Read(const fs::path& directory) {
  Secrets secrets;
  for (const auto& [name, field] : kSecretFiles) {
    const Result<std::string> secret = ReadSecret(directory / name);
    if (!secret.ok()) {
      return secret.status();
    }
    secrets.*field = secret.value();
  }
  return secrets;
}

Result<Secrets> Secrets::OfOption(const std::string& option) {
  Result<Secrets> secrets = option.empty() ? Secrets() : Read(Absolute(option));
  if (secrets.ok() && !option.empty() &&
      (secrets.value().passphrase + secrets.value().s3_key).empty()) {
    return InvalidArgument("--secrets names no directory with a file passphrase or s3-key");
  }
  return secrets;
}

Status Secrets::Write(const fs::path& directory) const {
  Status status = identity::MakeDirectory(directory);
  for (const auto& [name, field] : kSecretFiles) {
    if (status.ok() && !(this->*field).empty()) {
      status = identity::WriteFileDurably(directory / name, this->*field + "\n");
    }
  }
  return status;
}

Result<std::string> DeriveKey(const std::string& passphrase, const std::string& salt) {
  std::string key(32, '\0');
  const int code = argon2id_hash_raw(3, 1 << 16, 1, passphrase.data(), passphrase.size(),
                                     salt.data(), salt.size(), key.data(), key.size());
  if (code != ARGON2_OK) {
    return SystemError(std::string("could not derive the key: ") + argon2_error_message(code));
  }
  return key;
}

}  // namespace pgquorum::cli
