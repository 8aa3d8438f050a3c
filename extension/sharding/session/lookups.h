// Many runs of a fragment that waits for no row, in one request to each group.
#pragma once

#include "extension/sharding/session/fragment.h"

namespace pgquorum::sharding {

struct Lookup {
  Fragment fragment;
  Placement placement;
  StringInfo rows = nullptr;  // null if they must be read by a cursor
  bool sent = false;
};

// Of a list of Lookup. Requests and replies are bounded, so some may be left unanswered.
void RunLookups(const List* lookups, const GroupSnapshot& snapshot, ScanCounters& counters);

}  // namespace pgquorum::sharding
