#include "router/program/tls.h"

#include <array>

#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

#include "cluster/identity/member_host.h"
#include "cluster/identity/member_keys.h"

namespace pgquorum::router {
namespace {

using DigestBuffer = std::array<unsigned char, EVP_MAX_MD_SIZE>;

std::string Text(const unsigned char* bytes, std::size_t size) {
  return {reinterpret_cast<const char*>(bytes), size};
}

// Empty if OpenSSL's configuration forbids the algorithm.
std::string Digest(const EVP_MD* algorithm, std::string_view data) {
  DigestBuffer digest{};
  unsigned size = 0;
  EVP_Digest(data.data(), data.size(), digest.data(), &size, algorithm, nullptr);
  return Text(digest.data(), size);
}

Status CannotLoad(const std::string& what) {
  return Status::Error("F0000", "could not load " + what + ": " + LastTlsError());
}

const char* OrNull(const std::string& text) {
  return text.empty() ? nullptr : text.c_str();
}

int ProtocolVersion(const std::string& name) {
  return name.empty() ? 0 : name == "TLSv1" ? TLS1_VERSION : TLS1_VERSION + (name.back() - '0');
}

TlsContext NewContext(const SSL_METHOD* method) {
  TlsContext context(SSL_CTX_new(method));
  PGQUORUM_CHECK(context != nullptr);
  SSL_CTX_set_mode(context.get(),
                   SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  SSL_CTX_set_options(context.get(),
                      SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION | SSL_OP_NO_RENEGOTIATION);
  SSL_CTX_set_session_cache_mode(context.get(), SSL_SESS_CACHE_OFF);
  SSL_CTX_set_num_tickets(context.get(), 0);
  SSL_CTX_set_read_ahead(context.get(), 1);
  SSL_CTX_set_default_passwd_cb(context.get(), [](char*, int, int, void*) { return 0; });
  return context;
}

bool UseCertificate(SSL_CTX* context, const std::string& certificate, const std::string& key) {
  return SSL_CTX_use_certificate_chain_file(context, certificate.c_str()) == 1 &&
         SSL_CTX_use_PrivateKey_file(context, key.c_str(), SSL_FILETYPE_PEM) == 1 &&
         SSL_CTX_check_private_key(context) == 1;
}

Status TrustClients(SSL_CTX* context, const TlsConfig& config) {
  if (SSL_CTX_load_verify_locations(context, config.ca_file.c_str(), nullptr) != 1) {
    return CannotLoad("ssl_ca_file");
  }
  SSL_CTX_set_client_CA_list(context, SSL_load_client_CA_file(config.ca_file.c_str()));
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_CLIENT_ONCE, nullptr);
  if (config.crl_file.empty() && config.crl_dir.empty()) {
    return Status::Ok();
  }
  X509_STORE* store = SSL_CTX_get_cert_store(context);
  if (X509_STORE_load_locations(store, OrNull(config.crl_file), OrNull(config.crl_dir)) != 1) {
    return CannotLoad("the certificate revocation lists");
  }
  X509_STORE_set_flags(store, X509_V_FLAG_CRL_CHECK | X509_V_FLAG_CRL_CHECK_ALL);
  return Status::Ok();
}

// RFC 5929: by the hash of the certificate's signature, but no weaker than SHA-256.
std::string ChannelBinding(X509* certificate) {
  int algorithm = NID_undef;
  X509_get_signature_info(certificate, &algorithm, nullptr, nullptr, nullptr);
  const EVP_MD* hash =
      algorithm == NID_md5 || algorithm == NID_sha1 ? EVP_sha256() : EVP_get_digestbynid(algorithm);
  DigestBuffer digest{};
  unsigned size = 0;
  if (hash != nullptr) {
    X509_digest(certificate, hash, digest.data(), &size);
  }
  return Text(digest.data(), size);
}

// `offers` is a list of names, each behind its length. OpenSSL has checked its form.
int SelectAlpn(SSL* /*session*/, const unsigned char** chosen, unsigned char* chosen_size,
               const unsigned char* offers, unsigned size, void* /*argument*/) {
  for (unsigned at = 0; at < size; at += 1U + offers[at]) {
    *chosen = offers + at + 1;
    *chosen_size = offers[at];
    if (std::string_view(reinterpret_cast<const char*>(*chosen), *chosen_size) == "postgresql") {
      return SSL_TLSEXT_ERR_OK;
    }
  }
  return SSL_TLSEXT_ERR_NOACK;
}

}  // namespace

std::string LastTlsError() {
  const char* reason = ERR_reason_error_string(ERR_get_error());
  ERR_clear_error();
  return reason == nullptr ? "the connection was closed" : reason;
}

Result<TlsContext> LoadClientFacingTls(const TlsConfig& config) {
  TlsContext owner = NewContext(TLS_server_method());
  SSL_CTX* context = owner.get();
  if (!UseCertificate(context, config.cert_file, config.key_file)) {
    return CannotLoad("ssl_cert_file and ssl_key_file");
  }
  if (SSL_CTX_set_min_proto_version(context, ProtocolVersion(config.min_version)) != 1 ||
      SSL_CTX_set_max_proto_version(context, ProtocolVersion(config.max_version)) != 1 ||
      SSL_CTX_set_cipher_list(context, config.ciphers.c_str()) != 1 ||
      (!config.tls13_ciphers.empty() &&
       SSL_CTX_set_ciphersuites(context, config.tls13_ciphers.c_str()) != 1) ||
      SSL_CTX_set1_groups_list(context, config.curve.c_str()) != 1) {
    return CannotLoad("the protocol versions, ciphers and curve");
  }
  SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS);  // most clients are idle
  SSL_CTX_set_alpn_select_cb(context, SelectAlpn, nullptr);
  SSL_CTX_set_dh_auto(context, 1);
  if (config.prefer_server_ciphers) {
    SSL_CTX_set_options(context, SSL_OP_CIPHER_SERVER_PREFERENCE);
  }
  if (Status trusted = config.ca_file.empty() ? Status() : TrustClients(context, config);
      !trusted.ok()) {
    return trusted;
  }
  return owner;
}

// The files are read for each connection, so that new keys need no reload.
Result<TlsSession> NewMemberSession(const std::string& pki_directory, const std::string& member) {
  const TlsContext context = NewContext(TLS_client_method());
  const std::string anchor = identity::TrustAnchorPath(pki_directory, member);
  if (!UseCertificate(context.get(), pki_directory + "/node.crt", pki_directory + "/node.key")) {
    return CannotLoad("the node's certificate");
  }
  if (SSL_CTX_load_verify_locations(context.get(), anchor.c_str(), nullptr) != 1) {
    return CannotLoad("the recorded key of node \"" + member + "\"");
  }
  SSL_CTX_set_verify(context.get(), SSL_VERIFY_PEER, nullptr);
  TlsSession session(SSL_new(context.get()));
  // The name for a numeric address: the router resolves host names by itself.
  std::string server_name = identity::HostForMember(member, "0").host;
  if (session == nullptr || SSL_ctrl(session.get(), SSL_CTRL_SET_TLSEXT_HOSTNAME,
                                     TLSEXT_NAMETYPE_host_name, server_name.data()) != 1) {
    return CannotLoad("a TLS session");
  }
  SSL_set_connect_state(session.get());
  return session;
}

bool NegotiatedAlpn(const SSL* session) {
  const unsigned char* name = nullptr;
  unsigned size = 0;
  SSL_get0_alpn_selected(session, &name, &size);
  return size != 0;
}

void DescribePeer(SSL* session, PeerInfo& peer) {
  peer.tls = true;
  peer.channel_binding = ChannelBinding(SSL_get_certificate(session));
  X509* certificate = SSL_get0_peer_certificate(session);
  if (certificate == nullptr || SSL_get_verify_result(session) != X509_V_OK) {
    return;
  }
  X509_NAME* subject = X509_get_subject_name(certificate);
  if (const int at = X509_NAME_get_index_by_NID(subject, NID_commonName, -1); at >= 0) {
    const ASN1_STRING* name = X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at));
    peer.common_name =
        Text(ASN1_STRING_get0_data(name), static_cast<std::size_t>(ASN1_STRING_length(name)));
  }
  const std::unique_ptr<BIO, decltype(&BIO_free)> text(BIO_new(BIO_s_mem()), BIO_free);
  if (text != nullptr && X509_NAME_print_ex(text.get(), subject, 0, XN_FLAG_RFC2253) > 0) {
    peer.distinguished_name.resize(BIO_ctrl_pending(text.get()));
    BIO_read(text.get(), peer.distinguished_name.data(),
             static_cast<int>(peer.distinguished_name.size()));
  }
  // As a C string, "admin\0.example.com" would be admin.
  peer.has_certificate =
      (peer.common_name + peer.distinguished_name).find('\0') == std::string::npos;
}

std::string OpenSslCrypto::RandomBytes(std::size_t count) {
  std::string bytes(count, '\0');
  PGQUORUM_CHECK(
      RAND_bytes(reinterpret_cast<unsigned char*>(bytes.data()), static_cast<int>(count)) == 1);
  return bytes;
}

std::string OpenSslCrypto::Sha256(std::string_view data) {
  std::string digest = Digest(EVP_sha256(), data);
  PGQUORUM_CHECK(!digest.empty());
  return digest;
}

std::string OpenSslCrypto::Md5(std::string_view data) {
  const std::string digest = Digest(EVP_md5(), data);
  return digest.empty() ? RandomBytes(16) : digest;  // then no response matches
}

std::string OpenSslCrypto::HmacSha256(std::string_view key, std::string_view data) {
  DigestBuffer digest{};
  unsigned size = 0;
  PGQUORUM_CHECK(HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()),
                      reinterpret_cast<const unsigned char*>(data.data()), data.size(),
                      digest.data(), &size) != nullptr);
  return Text(digest.data(), size);
}

}  // namespace pgquorum::router
