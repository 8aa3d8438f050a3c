#include "transport/token.h"

#include <openssl/rand.h>
#include <openssl/sha.h>

#include <algorithm>
#include <fstream>
#include <iterator>

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/text_codes.h"
#include "transport/pki.h"
#include "transport/public_key.h"

namespace pgquorum::transport {

namespace {

constexpr std::string_view kPrefix = "pgq1.";
constexpr uint8_t kVersion = 1;
constexpr std::string_view kPrefixWithKeys = "pgq2.";
constexpr uint8_t kVersionWithKeys = 2;
constexpr std::size_t kKeyBytes = 16;
constexpr std::size_t kTokenBytes = 1 + kFingerprintBytes + kSecretBytes + 4;
constexpr std::size_t kMaxCertificateBytes = 64 << 10;

Status BadToken(const char* what) {
  return Status::Error("22023", std::string("the join token ") + what)
      .WithHint("Copy the whole token that \"pgquorum cluster token\" printed.");
}

}  // namespace

std::string HashSecret(std::string_view secret) {
  // The label keeps the hash from being that of the same bytes used for something else.
  std::string labelled = "pgquorum join secret 1:" + std::string(secret);
  unsigned char digest[SHA256_DIGEST_LENGTH];
  SHA256(reinterpret_cast<const unsigned char*>(labelled.data()), labelled.size(), digest);
  return std::string(reinterpret_cast<const char*>(digest), sizeof digest);
}

std::string JoinToken::SecretHash() const {
  return HashSecret(secret);
}

std::string HashOfUse(const std::string& secret, int use) {
  return HashSecret(use == 0 ? secret : secret + static_cast<char>(use));
}

Result<JoinToken> JoinToken::Create(const std::string& ca_certificate_path) {
  std::ifstream file(ca_certificate_path, std::ios::binary);
  if (!file) {
    return Status::Error("58P01", "could not open file \"" + ca_certificate_path + "\"");
  }
  std::string pem(kMaxCertificateBytes, '\0');
  file.read(pem.data(), static_cast<std::streamsize>(pem.size()));
  pem.resize(static_cast<std::size_t>(file.gcount()));
  Result<std::string> fingerprint = Fingerprint(pem);
  if (!fingerprint.ok()) {
    return Status::Error(fingerprint.status().sqlstate(),
                         "file \"" + ca_certificate_path + "\": " + fingerprint.status().message());
  }
  JoinToken token;
  token.ca_fingerprint = std::move(fingerprint).value();
  token.secret.resize(kSecretBytes);
  if (RAND_bytes(reinterpret_cast<unsigned char*>(token.secret.data()), kSecretBytes) != 1) {
    return Status::Error("XX000", "no random bytes for a join token");
  }
  return token;
}

void JoinToken::Trust(const std::string& public_key) {
  key_fingerprints.push_back(KeyFingerprint(public_key).substr(0, kKeyBytes));
}

bool JoinToken::Trusts(const std::string& public_key) const {
  return key_fingerprints.empty() ||
         std::count(key_fingerprints.begin(), key_fingerprints.end(),
                    KeyFingerprint(public_key).substr(0, kKeyBytes)) > 0;
}

std::string JoinToken::Format() const {
  const bool with_keys = !key_fingerprints.empty();
  ByteWriter out;
  out.U8(with_keys ? kVersionWithKeys : kVersion);
  out.Raw(ca_fingerprint);
  out.Raw(secret);
  for (const std::string& fingerprint : key_fingerprints) {
    out.Raw(fingerprint);
  }
  out.U32(Crc32c(out.data()));
  return std::string(with_keys ? kPrefixWithKeys : kPrefix) + ToBase64Url(out.data());
}

Result<JoinToken> JoinToken::Parse(std::string_view text) {
  constexpr std::string_view kSpace = " \t\r\n";
  std::size_t begin = text.find_first_not_of(kSpace);
  std::size_t end = text.find_last_not_of(kSpace);
  if (begin == std::string_view::npos) {
    return BadToken("is empty");
  }
  text = text.substr(begin, end - begin + 1);
  const bool with_keys = text.starts_with(kPrefixWithKeys);
  if (!with_keys && !text.starts_with(kPrefix)) {
    return BadToken(text.starts_with("pgq") && text.find('.') != std::string_view::npos
                        ? "was made by another version of pgquorum"
                        : "does not begin with \"pgq1.\" or \"pgq2.\"");
  }
  const std::string_view digits = text.substr(kPrefix.size());
  if (digits.find_first_not_of(text_codes::kBase64UrlDigits) != std::string_view::npos) {
    return BadToken("has a character that no token has");
  }
  const std::optional<std::string> decoded = FromBase64Url(digits);
  if (!decoded) {
    return BadToken("is cut off, or has a character too many");
  }
  const std::string& bytes = *decoded;
  if (bytes.size() < kTokenBytes || (with_keys && (bytes.size() - kTokenBytes) % kKeyBytes != 0)) {
    return BadToken("is cut off");
  }
  if (!with_keys && bytes.size() > kTokenBytes) {
    return BadToken("is too long");
  }
  const std::size_t checked = bytes.size() - 4;
  ByteReader in(bytes);
  uint8_t version = in.U8();
  std::string_view body = std::string_view(bytes).substr(1, kFingerprintBytes + kSecretBytes);
  ByteReader tail(std::string_view(bytes).substr(checked));
  if (tail.U32() != Crc32c(std::string_view(bytes).substr(0, checked))) {
    return BadToken("is mistyped: its check sum is wrong");
  }
  if (version != (with_keys ? kVersionWithKeys : kVersion)) {
    return BadToken("was made by another version of pgquorum");
  }
  JoinToken token{std::string(body.substr(0, kFingerprintBytes)),
                  std::string(body.substr(kFingerprintBytes))};
  for (std::size_t at = 1 + body.size(); at < checked; at += kKeyBytes) {
    token.key_fingerprints.push_back(bytes.substr(at, kKeyBytes));
  }
  return token;
}

}  // namespace pgquorum::transport
