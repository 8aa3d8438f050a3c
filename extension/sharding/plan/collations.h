// A group derives the collations of a fragment anew from its text. They must come out the same.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Only such a value can be a parameter.
bool HasCollationOfType(Node* value);
// Of one node in a parameterized tree: whether its text would not tell its collation.
bool HidesCollation(Node* node);

}  // namespace pgquorum::sharding
