#include "extension/member/node_certificate.h"

#include "pgcommon/port.h"

#include "base/text_codes.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/member_keys.h"
#include "extension/member/member_tls.h"
#include "pgcommon/boundary.h"

namespace pgquorum::member::node_certificate {

namespace {

auto LoadMemberKeys(const char* state_directory) {
  return identity::LoadIfThere<identity::MemberKeys>(std::string(state_directory) + "/" +
                                                     identity::kMemberKeysFile);
}

}  // namespace

bool HasRecordedKey(const char* member, const char* state_directory) {
  return pg::Boundary([&]() -> Result<bool> {
    const auto list = LoadMemberKeys(state_directory);
    if (!list.ok()) {
      return list.status();
    }
    const identity::KeyedMember* listed = list.value() ? list.value()->Find(member) : nullptr;
    return listed != nullptr && !listed->keys.empty();
  });
}

#ifdef USE_OPENSSL

// OpenSSL is the server's own: the library does not link it.
bool IsFromClusterAuthority(const Port& connection, const char* state_directory) {
  const char* authority = psprintf("%s/pki/ca.crt", state_directory);
  if (member_tls::InUse() ? member_tls::TrustedOwnAuthorityOnly()
                          : strcmp(ssl_ca_file, authority) == 0) {
    return true;  // the handshake has checked the same
  }
  X509_STORE* store = X509_STORE_new();
  X509_STORE_CTX* context = X509_STORE_CTX_new();
  const bool verified = store != nullptr && context != nullptr &&
                        X509_STORE_load_locations(store, authority, nullptr) == 1 &&
                        X509_STORE_CTX_init(context, store, connection.peer,
                                            SSL_get_peer_cert_chain(connection.ssl)) == 1 &&
                        X509_verify_cert(context) == 1;
  X509_STORE_CTX_free(context);
  X509_STORE_free(store);
  ERR_clear_error();
  return verified;
}

namespace {

// As transport/public_key.h writes it.
std::string PublicKeyText(const X509* certificate) {
  unsigned char* der = nullptr;
  const int size = std::max(0, i2d_X509_PUBKEY(X509_get_X509_PUBKEY(certificate), &der));
  std::string text = ToBase64({reinterpret_cast<char*>(der), static_cast<std::size_t>(size)});
  OPENSSL_free(der);
  return text;
}

}  // namespace

bool HasMemberKey(const Port& connection, const char* member, const char* state_directory) {
  return pg::Boundary([&]() -> Result<bool> {
    const auto list = LoadMemberKeys(state_directory);
    if (!list.ok()) {
      return list.status();
    }
    return !list.value() || list.value()->Accepts(member, PublicKeyText(connection.peer));
  });
}

bool HasPartnerKey(const Port& connection, const char* state_directory) {
  return pg::Boundary([&]() -> Result<bool> {
    const auto list = identity::Load<identity::MemberKeys>(std::string(state_directory) + "/" +
                                                           identity::kPartnerKeysFile);
    return list.ok() && list.value().HolderOf(PublicKeyText(connection.peer)) != nullptr;
  });
}

#else

bool HasPartnerKey(const Port&, const char*) {
  return false;
}

bool IsFromClusterAuthority(const Port&, const char*) {
  return false;
}

bool HasMemberKey(const Port&, const char*, const char*) {
  return false;
}

#endif

}  // namespace pgquorum::member::node_certificate
