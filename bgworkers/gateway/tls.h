// The certificates of the HTTPS port. libmicrohttpd works with GnuTLS only.
#pragma once

#include <memory>
#include <string>

#include <gnutls/gnutls.h>

#include "base/status.h"

namespace pgquorum::gateway {

struct TlsFiles {
  std::string certificate;
  std::string key;
  std::string client_authorities;  // empty: clients need no certificate
};

// Must outlive the sessions that it is applied to.
class TlsCredentials {
 public:
  static Result<std::shared_ptr<const TlsCredentials>> Load(const TlsFiles& files);

  TlsCredentials() = default;
  TlsCredentials(const TlsCredentials&) = delete;
  TlsCredentials& operator=(const TlsCredentials&) = delete;
  ~TlsCredentials();

  // Before the handshake.
  void Apply(gnutls_session_t session) const;

 private:
  gnutls_certificate_credentials_t credentials_ = nullptr;
  bool verifies_clients_ = false;
};

}  // namespace pgquorum::gateway
