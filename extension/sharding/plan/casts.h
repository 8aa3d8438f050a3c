// A group looks up the casts of a fragment in its own catalog, which lacks those of CREATE CAST.
#pragma once

#include "extension/sharding/nodes.h"

namespace pgquorum::sharding {

// Whether it must be printed as a cast. Its types can differ from those of its function, as when
// bool is cast to varchar by text(bool).
bool IsBuiltInCast(const FuncExpr* call);
// Whether the node is a user's cast between built-in types that has no function to call instead.
bool NeedsUserCast(Node* node);

}  // namespace pgquorum::sharding
