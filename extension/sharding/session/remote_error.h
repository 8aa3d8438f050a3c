#pragma once

#include "extension/sharding/nodes.h"
#include "pgcommon/remote/connection.h"

namespace pgquorum::sharding {

// Raises a group's error as the user's table would have raised it.
[[noreturn]] void RaiseRemoteError(const PGresult* result, const char* group);

}  // namespace pgquorum::sharding
