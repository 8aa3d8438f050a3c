// Which statements may change what a transaction on distributed tables does.
#pragma once

#include "pgcommon/sharding_hooks.h"

namespace pgquorum::sharding {

// Whatever changes a catalog counts, unless it is known to be harmless.
ChangeReach ReachOfChange(Node* statement);

}  // namespace pgquorum::sharding
