#include "bgworkers/gateway/tls.h"

namespace pgquorum::gateway {
namespace {

Status LoadError(const std::string& what, int code) {
  return Status::Error("F0000", "could not load " + what).WithDetail(gnutls_strerror(code));
}

}  // namespace

Result<std::shared_ptr<const TlsCredentials>> TlsCredentials::Load(const TlsFiles& files) {
  auto tls = std::make_shared<TlsCredentials>();
  int code = gnutls_certificate_allocate_credentials(&tls->credentials_);
  if (code >= 0) {
    // This also checks that the key belongs to the certificate.
    code = gnutls_certificate_set_x509_key_file(tls->credentials_, files.certificate.c_str(),
                                                files.key.c_str(), GNUTLS_X509_FMT_PEM);
  }
  if (code < 0) {
    return LoadError("certificate \"" + files.certificate + "\" with key \"" + files.key + "\"",
                     code);
  }
  if (!files.client_authorities.empty()) {
    const int count = gnutls_certificate_set_x509_trust_file(
        tls->credentials_, files.client_authorities.c_str(), GNUTLS_X509_FMT_PEM);
    if (count <= 0) {
      return LoadError("certificate authorities \"" + files.client_authorities + "\"",
                       count == 0 ? GNUTLS_E_NO_CERTIFICATE_FOUND : count);
    }
    tls->verifies_clients_ = true;
  }
  return std::shared_ptr<const TlsCredentials>(std::move(tls));
}

TlsCredentials::~TlsCredentials() {
  if (credentials_ != nullptr) {
    gnutls_certificate_free_credentials(credentials_);
  }
}

void TlsCredentials::Apply(gnutls_session_t session) const {
  gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, credentials_);
  if (verifies_clients_) {
    gnutls_certificate_server_set_request(session, GNUTLS_CERT_REQUIRE);
    gnutls_session_set_verify_cert(session, nullptr, 0);
  }
}

}  // namespace pgquorum::gateway
