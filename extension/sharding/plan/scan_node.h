// The executor node "Distributed Scan".
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Takes the statement's snapshots at the groups that its scans can need.
void AfterExecutorStart(QueryDesc* query);
// The executor is about to fetch all rows that are left.
void BeforeFullRun(QueryDesc* query);

}  // namespace pgquorum::sharding
