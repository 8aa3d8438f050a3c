// Whether a client certificate is one of this cluster's nodes.
#pragma once

struct Port;

namespace pgquorum::member::node_certificate {

// The server may trust other authorities too (ssl_ca_file), and a common name proves nothing then.
bool IsFromClusterAuthority(const Port& connection, const char* state_directory);

// Whether the client's key is recorded for the member, or the cluster knows none of it yet. Raises
// an error if the list of keys cannot be read.
bool HasMemberKey(const Port& connection, const char* member, const char* state_directory);

// Until then, a member is known by its name alone.
bool HasRecordedKey(const char* member, const char* state_directory);

// Whether it is the key of a data node of the other cluster of a pair.
bool HasPartnerKey(const Port& connection, const char* state_directory);

}  // namespace pgquorum::member::node_certificate
