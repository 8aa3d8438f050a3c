#include "extension/member/member_tls.h"

#include "pgcommon/port.h"

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/storage/files.h"
#include "cluster/identity/identity.h"
#include "cluster/identity/member_host.h"
#include "cluster/identity/member_keys.h"
#include "pgcommon/boundary.h"
#include "pgcommon/shmem.h"

namespace pgquorum::member::member_tls {
namespace {

bool g_in_use = false;
bool g_own_authority_only = false;

#ifdef USE_OPENSSL

openssl_tls_init_hook_typ g_next_tls_init = nullptr;

bool SetCommonName(X509_NAME* name, const char* text) {
  return X509_NAME_add_entry_by_NID(name, NID_commonName, MBSTRING_ASC,
                                    reinterpret_cast<const unsigned char*>(text), -1, -1, 0) == 1;
}

// The issuer's name is that of the client's root certificate (transport/public_key.cpp).
bool IssueToSelf(X509* certificate, EVP_PKEY* key) {
  unsigned char digest[SHA256_DIGEST_LENGTH];
  char issuer[2 * SHA256_DIGEST_LENGTH + 1];
  return ASN1_TIME_set_string(X509_getm_notBefore(certificate), "700101000000Z") == 1 &&
         ASN1_TIME_set_string(X509_getm_notAfter(certificate), "99991231235959Z") == 1 &&
         X509_set_pubkey(certificate, key) == 1 &&
         X509_pubkey_digest(certificate, EVP_sha256(), digest, nullptr) == 1 &&
         OPENSSL_buf2hexstr_ex(issuer, sizeof issuer, nullptr, digest, sizeof digest, '\0') == 1 &&
         SetCommonName(X509_get_issuer_name(certificate), issuer) &&
         SetCommonName(X509_get_subject_name(certificate), "pgquorum member") &&
         X509_sign(certificate, key, nullptr) > 0;
}

// What a member's connection is served with. Decoding the files costs more than the handshake, so
// the postmaster does it at a reload, and a backend only if they have changed since.
class Credentials {
 public:
  bool Refresh(const std::string& pki) {
    const std::string key = pki + "/node.key";
    const std::string authority = pki + "/ca.crt";
    const std::string partner = pki + "/" + identity::kPartnerAuthorityFile;
    std::vector<std::optional<std::string>> sources;
    for (const std::string& path : {key, authority, partner}) {
      Result<std::optional<std::string>> text = identity::ReadFileIfThere(path);
      if (!text.ok()) {
        return false;
      }
      sources.push_back(std::move(text).value());
    }
    if (sources == sources_) {
      return true;
    }
    sources_.clear();
    if (!LoadKey(key) || !LoadStore(authority) ||
        (sources.back() && X509_STORE_load_locations(store_, partner.c_str(), nullptr) != 1)) {
      return false;
    }
    sources_ = std::move(sources);
    return true;
  }

  // After Refresh(). A store of its own leaves out the user's authorities and revocation lists.
  bool Present(SSL* ssl) const {
    SSL_certs_clear(ssl);
    SSL_set_verify(ssl, SSL_VERIFY_PEER | SSL_VERIFY_CLIENT_ONCE, nullptr);
    return SSL_use_cert_and_key(ssl, certificate_, key_, nullptr, 1) == 1 &&
           SSL_set1_verify_cert_store(ssl, store_) == 1;
  }

  bool trusts_partner() const { return sources_.back().has_value(); }

 private:
  bool LoadKey(const std::string& path) {
    char no_pass_phrase[] = "";
    BIO* file = BIO_new_file(path.c_str(), "r");
    EVP_PKEY_free(key_);
    key_ =
        file == nullptr ? nullptr : PEM_read_bio_PrivateKey(file, nullptr, nullptr, no_pass_phrase);
    BIO_free(file);
    X509_free(std::exchange(certificate_, X509_new()));
    return key_ != nullptr && certificate_ != nullptr && IssueToSelf(certificate_, key_);
  }

  bool LoadStore(const std::string& path) {
    X509_STORE_free(std::exchange(store_, X509_STORE_new()));
    return store_ != nullptr && X509_STORE_load_locations(store_, path.c_str(), nullptr) == 1;
  }

  std::vector<std::optional<std::string>> sources_;  // the files' contents; empty: none are loaded
  EVP_PKEY* key_ = nullptr;
  X509* certificate_ = nullptr;
  X509_STORE* store_ = nullptr;
};

Credentials g_credentials;

std::string PkiDirectory(const shared::Root& root) {
  return std::string(root.boot.state_directory.view()) + "/" + identity::kPkiDirectory;
}

// The files are read for each connection, so that they need no reload.
Status ServeIfMember(SSL* ssl, const shared::Root& root) {
  const char* name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
  if (g_in_use || name == nullptr || !identity::IsMemberServerName(name)) {
    return Status::Ok();
  }
  const std::string pki = PkiDirectory(root);
  if (!g_credentials.Refresh(pki) || !g_credentials.Present(ssl)) {
    return Status::Error("F0000", "could not load node.key and ca.crt from \"" + pki + "\"");
  }
  ssl_loaded_verify_locations = true;  // without ssl_ca_file, the method cert would be refused
  g_in_use = true;
  g_own_authority_only = !g_credentials.trusts_partner();
  return Status::Ok();
}

// Runs in the backend, inside OpenSSL: it must not raise an error.
int OnServerName(SSL* ssl, int* alert, void* /*argument*/) {
  const shared::Root* root = shmem::Attach();
  pg::ErrorText error;
  if (root != nullptr && root->boot.mode != shared::Mode::kStandalone &&
      !pg::Attempt([&] { return ServeIfMember(ssl, *root); }, error)) {
    ereport(COMMERROR, (errcode(ERRCODE_CONFIG_FILE_ERROR), errmsg_internal("%s", error.message)));
    *alert = SSL_AD_INTERNAL_ERROR;
    return SSL_TLSEXT_ERR_ALERT_FATAL;
  }
  return g_in_use ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_NOACK;
}

void OnTlsInit(SSL_CTX* context, bool server_start) {
  g_next_tls_init(context, server_start);
  SSL_CTX_callback_ctrl(context, SSL_CTRL_SET_TLSEXT_SERVERNAME_CB,
                        reinterpret_cast<void (*)()>(OnServerName));
  // A server's start comes before shared memory, but its worker orders a reload.
  const shared::Root* root = shmem::Attach();
  if (root != nullptr && root->boot.mode != shared::Mode::kStandalone) {
    pg::ErrorText ignored;  // a connection tries again, and reports it
    (void)pg::Attempt([&] { (void)g_credentials.Refresh(PkiDirectory(*root)); }, ignored);
    ERR_clear_error();
  }
}

#endif

}  // namespace

void Install() {
#ifdef USE_OPENSSL
  g_next_tls_init = std::exchange(openssl_tls_init_hook, OnTlsInit);
#endif
}

bool InUse() {
  return g_in_use;
}

bool TrustedOwnAuthorityOnly() {
  return g_own_authority_only;
}

}  // namespace pgquorum::member::member_tls
