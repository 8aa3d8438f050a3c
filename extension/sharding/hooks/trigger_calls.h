// The executor prepares triggers only when a row needs them, which is too late for a snapshot.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::sharding {

// The functions that the triggers of a table or of its partitions call, in WHEN too.
// Complete only at a coordinator.
List* TriggerCalls(const ResultRelInfo& target);

}  // namespace pgquorum::sharding
