// Whether a client certificate is one of this cluster's nodes.
#pragma once

struct Port;

namespace pgquorum::node_certificate {

// The server may trust other authorities too (ssl_ca_file), and a common name proves nothing then.
bool IsFromClusterAuthority(const Port& connection, const char* state_directory);

}  // namespace pgquorum::node_certificate
