#include "transport/public_key.h"

#include <openssl/sha.h>

#include <fstream>

#include "base/text_codes.h"
#include "transport/openssl_handles.h"
#include "transport/pki.h"

namespace pgquorum::transport {
namespace {

using DigestPtr = std::unique_ptr<EVP_MD_CTX, Freer<EVP_MD_CTX_free>>;
using EncodedKeyPtr = std::unique_ptr<X509_PUBKEY, Freer<X509_PUBKEY_free>>;
using KeyContextPtr = std::unique_ptr<EVP_PKEY_CTX, Freer<EVP_PKEY_CTX_free>>;

const unsigned char* BytesOf(const std::string& text) {
  return reinterpret_cast<const unsigned char*>(text.data());
}

unsigned char* BufferOf(std::string& text) {
  return reinterpret_cast<unsigned char*>(text.data());
}

KeyPtr ParsePublicKey(const std::string& public_key) {
  const std::string der = FromBase64(public_key).value_or("");
  const unsigned char* next = BytesOf(der);
  KeyPtr key(d2i_PUBKEY(nullptr, &next, static_cast<long>(der.size())));
  ERR_clear_error();
  return key;
}

// Empty for null.
std::string Encoded(const X509_PUBKEY* key) {
  const int size = key == nullptr ? 0 : i2d_X509_PUBKEY(key, nullptr);
  std::string der(size > 0 ? static_cast<std::size_t>(size) : 0, '\0');
  unsigned char* next = BufferOf(der);
  return size > 0 && i2d_X509_PUBKEY(key, &next) == size ? ToBase64(der) : "";
}

KeyPtr NewKeyLike(EVP_PKEY* model) {
  const KeyContextPtr context(EVP_PKEY_CTX_new_from_pkey(nullptr, model, nullptr));
  EVP_PKEY* key = nullptr;
  if (context && EVP_PKEY_keygen_init(context.get()) == 1) {
    EVP_PKEY_keygen(context.get(), &key);
  }
  return KeyPtr(key);
}

// The name under which a server issues its own certificate. It differs between keys, because
// OpenSSL tries only one root of a name.
bool NameAfterKey(X509* certificate) {
  unsigned char digest[SHA256_DIGEST_LENGTH];
  char hex[2 * SHA256_DIGEST_LENGTH + 1];
  X509_NAME* name = X509_get_subject_name(certificate);
  return X509_pubkey_digest(certificate, EVP_sha256(), digest, nullptr) == 1 &&
         OPENSSL_buf2hexstr_ex(hex, sizeof hex, nullptr, digest, sizeof digest, '\0') == 1 &&
         X509_NAME_add_entry_by_NID(name, NID_commonName, MBSTRING_ASC,
                                    reinterpret_cast<unsigned char*>(hex), -1, -1, 0) == 1 &&
         X509_set_issuer_name(certificate, name) == 1;
}

// A root is trusted for its name and key, and its signature is not checked. Only the algorithm
// must fit, so a throwaway key signs.
Result<std::string> TrustAnchorOf(const std::string& public_key) {
  const KeyPtr key = ParsePublicKey(public_key);
  const KeyPtr signer = key ? NewKeyLike(key.get()) : nullptr;
  const X509Ptr root(X509_new());
  const ExtensionPtr is_ca(X509V3_EXT_conf_nid(nullptr, nullptr, NID_basic_constraints, "CA:TRUE"));
  const bool made = signer && root && is_ca && X509_set_version(root.get(), X509_VERSION_3) == 1 &&
                    ASN1_TIME_set_string(X509_getm_notBefore(root.get()), "700101000000Z") == 1 &&
                    ASN1_TIME_set_string(X509_getm_notAfter(root.get()), "99991231235959Z") == 1 &&
                    X509_set_pubkey(root.get(), key.get()) == 1 && NameAfterKey(root.get()) &&
                    X509_add_ext(root.get(), is_ca.get(), -1) == 1 &&
                    X509_sign(root.get(), signer.get(), nullptr) > 0;
  if (!made) {
    return OpensslError("could not create a root certificate for a member's key");
  }
  return CertificatePem(root.get());
}

}  // namespace

Result<std::string> PublicKeyOf(const std::string& pem) {
  if (const X509Ptr certificate = ParseCertificate(pem)) {
    return PublicKeyOfX509(certificate.get());
  }
  char no_pass_phrase[] = "";
  const EncodedKeyPtr bare(
      PEM_read_bio_X509_PUBKEY(ReadOnlyBio(pem).get(), nullptr, nullptr, no_pass_phrase));
  std::string key = Encoded(bare.get());
  if (!ParsePublicKey(key)) {
    return Status::Error("22023", "the text is neither a PEM certificate nor a PEM public key");
  }
  return key;
}

std::string PublicKeyOfX509(const X509* certificate) {
  return certificate == nullptr ? "" : Encoded(X509_get_X509_PUBKEY(certificate));
}

std::string KeyFingerprint(const std::string& public_key) {
  const std::string der = FromBase64(public_key).value_or("");
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  SHA256(BytesOf(der), der.size(), BufferOf(digest));
  return digest;
}

Result<std::string> SignText(const std::string& private_key, const std::string& text) {
  const KeyPtr key = ParseKey(private_key);
  const DigestPtr context(EVP_MD_CTX_new());
  std::size_t size = key ? static_cast<std::size_t>(EVP_PKEY_get_size(key.get())) : 0;
  std::string signature(size, '\0');
  if (!key || !context ||
      EVP_DigestSignInit(context.get(), nullptr, nullptr, nullptr, key.get()) != 1 ||
      EVP_DigestSign(context.get(), BufferOf(signature), &size, BytesOf(text), text.size()) != 1) {
    return OpensslError("could not sign with the node's key");
  }
  signature.resize(size);
  return ToBase64(signature);
}

bool IsSignedBy(const std::string& public_key, const std::string& text,
                const std::string& signature) {
  const KeyPtr key = ParsePublicKey(public_key);
  const DigestPtr context(EVP_MD_CTX_new());
  const std::string raw = FromBase64(signature).value_or("");
  const bool valid =
      key && context &&
      EVP_DigestVerifyInit(context.get(), nullptr, nullptr, nullptr, key.get()) == 1 &&
      EVP_DigestVerify(context.get(), BytesOf(raw), raw.size(), BytesOf(text), text.size()) == 1;
  ERR_clear_error();
  return valid;
}

Status WriteTrustAnchors(const std::string& path, const std::vector<std::string>& public_keys) {
  std::string text = "# keys:";
  for (const std::string& key : public_keys) {
    text += " " + key;
  }
  std::ifstream present(path);
  if (std::string first_line; std::getline(present, first_line) && first_line == text) {
    return Status::Ok();
  }
  text += "\n";
  for (const std::string& key : public_keys) {
    const Result<std::string> anchor = TrustAnchorOf(key);
    if (!anchor.ok()) {
      return anchor.status();
    }
    text += anchor.value();
  }
  return WritePemFile(path, text);
}

}  // namespace pgquorum::transport
