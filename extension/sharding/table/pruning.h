// Partitioned tables whose partitions are distributed.
#pragma once

#include "extension/sharding/catalog.h"

namespace pgquorum::sharding {

// One of its partitions, but with the number that the key has in the parent, which must be locked.
std::optional<Table> DistributionOfParent(Oid parent);
// Of a distributed table, or of such a parent.
std::optional<Table> DistributionOf(const RangeTblEntry* entry);
// The table itself if it is no partition.
Oid PartitionRootOf(Oid table);

// Locks and returns the leaves that can have rows which meet the conditions. These are simplified,
// and name the parent as range table entry 1. One that is attached during a wait is missing.
List* PrunedPartitions(Relation parent, List* conditions, LOCKMODE lock);

}  // namespace pgquorum::sharding
