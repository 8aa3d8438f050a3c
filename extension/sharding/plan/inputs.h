// Broadcast and shuffle joins. A side that is not co-located becomes an input: the coordinator
// reads it, and sends each row to the chunk of its join key, or to all groups if it is not joined
// by a key.
#pragma once

#include "extension/sharding/plan/locus.h"
#include "extension/sharding/plan/scan_plan.h"

namespace pgquorum::sharding {

// Makes `from`, the FROM clause of `query`, partitioned: its range table gets inputs in place of
// the entries that have to move. Fails if joining at the coordinator would move fewer rows.
Locus PartitionJoin(Query* query, Query* from, const Colocation& colocation, ScanPlan& plan);

}  // namespace pgquorum::sharding
