// OpenSSL for the router: toward clients as the server would, toward members by their keys.
#pragma once

#include <memory>
#include <string>

#include <openssl/ssl.h>

#include "base/status.h"
#include "router/platform.h"

namespace pgquorum::router {

struct TlsFree {
  void operator()(SSL* session) const { SSL_free(session); }
  void operator()(SSL_CTX* context) const { SSL_CTX_free(context); }
};
using TlsSession = std::unique_ptr<SSL, TlsFree>;
using TlsContext = std::unique_ptr<SSL_CTX, TlsFree>;

// The cluster's authority is trusted only if `config` names it.
Result<TlsContext> LoadClientFacingTls(const TlsConfig& config);
// Shows the node's certificate, and accepts only the key that is recorded for `member`.
Result<TlsSession> NewMemberSession(const std::string& pki_directory, const std::string& member);

// After the handshake.
void DescribePeer(SSL* session, PeerInfo& peer);
bool NegotiatedAlpn(const SSL* session);
std::string LastTlsError();

class OpenSslCrypto final : public Crypto {
 public:
  std::string RandomBytes(std::size_t count) override;
  std::string Sha256(std::string_view data) override;
  std::string HmacSha256(std::string_view key, std::string_view data) override;
  std::string Md5(std::string_view data) override;
};

}  // namespace pgquorum::router
