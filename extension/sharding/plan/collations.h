// A group derives the collations of a fragment anew from its text. They must come out the same.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Only such a value can be a parameter.
bool HasCollationOfType(Node* value);
// Of a sort key. A group's planner may reduce a CASE to one result, and sort by its collation.
bool MayLoseCollation(Node* key);
// Of a parameterized tree that otherwise ships: whether its text would not tell its collations.
bool HidesCollation(Node* tree);

}  // namespace pgquorum::sharding
