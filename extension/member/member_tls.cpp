#include "extension/member/member_tls.h"

#include "pgcommon/port.h"

#include <string>
#include <utility>

#include "cluster/identity/identity.h"
#include "cluster/identity/member_host.h"
#include "cluster/identity/member_keys.h"
#include "pgcommon/boundary.h"
#include "pgcommon/shmem.h"

namespace pgquorum::member_tls {
namespace {

bool g_in_use = false;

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

bool PresentNodeKey(SSL* ssl, const std::string& path) {
  char no_pass_phrase[] = "";
  BIO* file = BIO_new_file(path.c_str(), "r");
  EVP_PKEY* key =
      file == nullptr ? nullptr : PEM_read_bio_PrivateKey(file, nullptr, nullptr, no_pass_phrase);
  X509* certificate = X509_new();
  SSL_certs_clear(ssl);
  const bool presented = key != nullptr && certificate != nullptr &&
                         IssueToSelf(certificate, key) &&
                         SSL_use_cert_and_key(ssl, certificate, key, nullptr, 1) == 1;
  X509_free(certificate);
  EVP_PKEY_free(key);
  BIO_free(file);
  return presented;
}

// A store of its own leaves out the user's authorities and revocation lists.
bool TrustOnly(SSL* ssl, const std::string& authority, const std::string& partner) {
  X509_STORE* store = X509_STORE_new();
  const bool trusted = store != nullptr &&
                       X509_STORE_load_locations(store, authority.c_str(), nullptr) == 1 &&
                       (!identity::FileExists(partner) ||
                        X509_STORE_load_locations(store, partner.c_str(), nullptr) == 1) &&
                       SSL_set1_verify_cert_store(ssl, store) == 1;
  X509_STORE_free(store);
  SSL_set_verify(ssl, SSL_VERIFY_PEER | SSL_VERIFY_CLIENT_ONCE, nullptr);
  return trusted;
}

// The files are read for each connection, so that they need no reload.
Status ServeIfMember(SSL* ssl, const shared::Root& root) {
  const char* name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
  if (g_in_use || name == nullptr || !identity::IsMemberServerName(name)) {
    return Status::Ok();
  }
  const std::string pki =
      std::string(root.boot.state_directory.view()) + "/" + identity::kPkiDirectory;
  if (!PresentNodeKey(ssl, pki + "/node.key") ||
      !TrustOnly(ssl, pki + "/ca.crt", pki + "/" + identity::kPartnerAuthorityFile)) {
    return Status::Error("F0000", "could not load node.key and ca.crt from \"" + pki + "\"");
  }
  ssl_loaded_verify_locations = true;  // without ssl_ca_file, the method cert would be refused
  g_in_use = true;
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

}  // namespace pgquorum::member_tls
