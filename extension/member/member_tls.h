// TLS for connections of other members, beside the user's ssl_* settings, which serve clients
// (docs/design/0031-member-keys.md).
//
// A member asks for it by the server name (cluster/identity/member_host.h). It gets a certificate
// that this node issues to itself with its node key, and its own is checked against the cluster's
// authority alone.
#pragma once

namespace pgquorum::member::member_tls {

// Sets openssl_tls_init_hook.
void Install();

// Whether this backend's client has asked for it.
bool InUse();
// And the handshake took no client certificate but one of this cluster's authority.
bool TrustedOwnAuthorityOnly();

}  // namespace pgquorum::member::member_tls
