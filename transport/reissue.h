// A new certificate for a node whose address has changed.
#pragma once

#include <cstdint>
#include <string>

#include "base/status.h"

namespace pgquorum::transport {

// Replaces node.crt in `directory` with one for the same key and name that names `host`. Errors as
// in pki.h; 58P01 on a node without the authority's key.
Status ReissueForHost(const std::string& directory, uint64_t cluster_id, const std::string& host);

}  // namespace pgquorum::transport
