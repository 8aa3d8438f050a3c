// The public keys by which members are known (docs/design/0031-member-keys.md).
//
// A public key is the base64 of its DER SubjectPublicKeyInfo, in one line. Certificates and private
// keys are PEM. Errors as in pki.h.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"

struct x509_st;

namespace pgquorum::transport {

// Of a PEM certificate or a PEM public key. 22023 for any other text.
Result<std::string> PublicKeyOf(const std::string& pem);

// Empty for null.
std::string PublicKeyOfX509(const x509_st* certificate);

// SHA-256 of the key's DER, as raw bytes.
std::string KeyFingerprint(const std::string& public_key);

// The signature is base64.
Result<std::string> SignText(const std::string& private_key, const std::string& text);
bool IsSignedBy(const std::string& public_key, const std::string& text,
                const std::string& signature);

// Writes the root certificates with which libpq accepts only a server that holds one of these keys
// (extension/member/member_tls.h is the server's half). A file that has them is left alone.
Status WriteTrustAnchors(const std::string& path, const std::vector<std::string>& public_keys);

}  // namespace pgquorum::transport
