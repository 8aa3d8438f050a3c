#include "extension/fusion/instance/life_key.h"

#include <openssl/evp.h>
#include <openssl/x509.h>

#include <cstring>

namespace pgquorum::fusion::server {
namespace {

std::optional<KeyDigest> DigestOf(const X509* certificate) {
  unsigned char whole[EVP_MAX_MD_SIZE];
  if (certificate == nullptr ||
      X509_pubkey_digest(certificate, EVP_sha256(), whole, nullptr) != 1) {
    return std::nullopt;
  }
  KeyDigest digest;
  std::memcpy(digest.data(), whole, digest.size());
  return digest;
}

}  // namespace

Status LifeKey::Generate() {
  const std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)> key(
      EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"), EVP_PKEY_free);
  const std::unique_ptr<X509, decltype(&X509_free)> certificate(X509_new(), X509_free);
  context_.reset(SSL_CTX_new(TLS_method()));
  SSL_CTX* context = context_.get();
  const bool made = key && certificate && context != nullptr &&
                    X509_gmtime_adj(X509_getm_notBefore(certificate.get()), 0) != nullptr &&
                    X509_gmtime_adj(X509_getm_notAfter(certificate.get()), 0) != nullptr &&
                    X509_set_pubkey(certificate.get(), key.get()) == 1 &&
                    X509_sign(certificate.get(), key.get(), EVP_sha256()) != 0 &&
                    SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) == 1 &&
                    SSL_CTX_use_certificate(context, certificate.get()) == 1 &&
                    SSL_CTX_use_PrivateKey(context, key.get()) == 1;
  const std::optional<KeyDigest> digest = made ? DigestOf(certificate.get()) : std::nullopt;
  if (!digest) {
    return Status::Error("XX000", "could not generate a key for the fusion interconnect");
  }
  digest_ = *digest;
  // The handshake still proves that the peer has the private key of the certificate that it shows.
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT,
                     [](int, X509_STORE_CTX*) { return 1; });
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_num_tickets(context, 0);
  SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  SSL_CTX_set_read_ahead(context, 1);
  return Status::Ok();
}

SslPointer LifeKey::NewConnection(int fd, bool accepts) const {
  SslPointer ssl(SSL_new(context_.get()), SSL_free);
  if (!ssl || SSL_set_fd(ssl.get(), fd) != 1) {
    return {nullptr, SSL_free};
  }
  if (accepts) {
    SSL_set_accept_state(ssl.get());
  } else {
    SSL_set_connect_state(ssl.get());
  }
  return ssl;
}

std::optional<KeyDigest> LifeKey::PeerDigest(const SSL* ssl) {
  return DigestOf(SSL_get0_peer_certificate(ssl));
}

}  // namespace pgquorum::fusion::server
