// The row operations of the access method. PostgreSQL's executor calls them as for a heap, so
// defaults, constraints, triggers, policies and MERGE need nothing of ours.
#pragma once

#include "extension/sharding/nodes.h"

extern "C" {
#include "access/tableam.h"
}

namespace pgquorum::sharding {

void SetRowCallbacks(TableAmRoutine& routine);

// Sends the inserts that are still queued. Call it before a statement ends.
void FlushInserts();
void ResetRowState();

}  // namespace pgquorum::sharding
