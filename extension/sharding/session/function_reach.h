// Which tables a STABLE function may read, judged by the names in its text. A wrong guess upwards
// only costs time.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

enum class FunctionReach : uint8_t { kNoTable, kOrdinaryTables, kDistributedTables };

FunctionReach ReachOfFunction(Oid function);

}  // namespace pgquorum::sharding
