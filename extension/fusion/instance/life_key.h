// TLS of the interconnect. Each life makes a key of its own, whose digest its roster entry carries.
// So a peer is authenticated by the Raft log, and a key is worthless once its life is fenced.
#pragma once

#include <openssl/ssl.h>

#include <memory>
#include <optional>

#include "cachefusion/service/roster.h"

namespace pgquorum::fusion::server {

using SslPointer = std::unique_ptr<SSL, decltype(&SSL_free)>;

class LifeKey {
 public:
  Status Generate();
  const KeyDigest& digest() const { return digest_; }

  // Before the handshake, which accepts any key: ask PeerDigest() afterwards. Null without memory.
  SslPointer NewConnection(int fd, bool accepts) const;
  static std::optional<KeyDigest> PeerDigest(const SSL* ssl);

 private:
  std::unique_ptr<SSL_CTX, decltype(&SSL_CTX_free)> context_{nullptr, SSL_CTX_free};
  KeyDigest digest_ = {};
};

}  // namespace pgquorum::fusion::server
