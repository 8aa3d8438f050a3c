// The groups know partitions, but no parents. So a fragment reads a parent as a WITH query: the
// union of the partitions that its conditions allow, chosen when the values are known.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Renames the parents of a fragment. Returns a list of nodes for PartitionUnions().
List* NameParents(Query* fragment);
// The text to put before the fragment. Locks the partitions.
char* PartitionUnions(const List* parents, ParamListInfo parameters);

}  // namespace pgquorum::sharding
