// A group looks up the casts of a fragment in its own catalog, which lacks those of CREATE CAST.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// A printed query leaves implicit casts out, and special syntax needs constants. This changes both
// into calls or explicit casts, in place.
void SpellOutCasts(Node* tree);
// Of a node that was spelled out.
bool NeedsUserCast(Node* node);

}  // namespace pgquorum::sharding
