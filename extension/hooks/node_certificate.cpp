#include "extension/hooks/node_certificate.h"

#include "pgcommon/port.h"

namespace pgquorum::node_certificate {

#ifdef USE_OPENSSL

// OpenSSL is the server's own: the library does not link it.
bool IsFromClusterAuthority(const Port& connection, const char* state_directory) {
  const char* authority = psprintf("%s/pki/ca.crt", state_directory);
  if (strcmp(ssl_ca_file, authority) == 0) {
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

#else

bool IsFromClusterAuthority(const Port&, const char*) {
  return false;
}

#endif

}  // namespace pgquorum::node_certificate
