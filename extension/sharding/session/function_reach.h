// An upper bound of the tables that a STABLE function reads with its caller's snapshot. What cannot
// be told from its text counts as kDistributedTables, which only costs time.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

enum class FunctionReach : uint8_t { kNoTable, kOrdinaryTables, kDistributedTables };

// InvalidOid stands for an unknown function.
FunctionReach ReachOfFunction(Oid function);
// Whether any operator, cast, aggregate or constraint calls a user's function that may read tables.
bool ImplicitCallsMayQuery();

}  // namespace pgquorum::sharding
