// Plans of fragments, cached by text, parameter types and chunk.
#pragma once

#include "extension/sharding/protocol.h"

extern "C" {
#include "utils/plancache.h"
}

namespace pgquorum::sharding {

// `reusable`: false for a plan that depends on inputs or settings; it lies in the current memory
// context. Valid until the next call.
CachedPlanSource* FragmentPlan(const char* sql, ParamListInfo parameters, int chunk,
                               QueryEnvironment* inputs, bool reusable);

}  // namespace pgquorum::sharding
