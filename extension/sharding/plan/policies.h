// Row security for fragments. Chunks have no policies, and a group orders conditions by cost.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// A copy in which the policies are ordinary conditions, and any condition that could leak a row
// stands in CASE WHEN policies THEN condition END. The query itself if there is no such copy.
Query* InlinePolicies(Query* query);

}  // namespace pgquorum::sharding
