// A standby's session caches as many values of a sequence as one of the primary would.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

int64_t DrawFromPrimary(Oid sequence);

}  // namespace pgquorum::sharding
