// A new certificate for a node's key: when its address has changed, and before the old one ends.
#pragma once

#include <cstdint>
#include <string>

#include "base/status.h"

namespace pgquorum::transport {

// Replaces node.crt in `directory` with one for the same key and name that names `host`. Errors as
// in pki.h; 58P01 on a node without the authority's key.
Status ReissueForHost(const std::string& directory, uint64_t cluster_id, const std::string& host);

// Whether the name is one that CreateAuthority() gives.
bool IsGeneratedAuthority(const std::string& common_name);

// `certificate` with a new serial number, ending kDefaultNodeDays from now. It keeps its beginning,
// so a clock that is ahead cannot make it "not valid yet" for the others. It may have expired, but
// must be signed by the authority whose key is in `directory`: RX004 otherwise, 58P01 without a
// key.
Result<std::string> Renew(const std::string& directory, const std::string& certificate);

}  // namespace pgquorum::transport
