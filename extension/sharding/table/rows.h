// The row operations of the access method. PostgreSQL's executor calls them as for a heap, so
// defaults, constraints, triggers, policies and MERGE need nothing of ours.
#pragma once

#include "extension/sharding/protocol.h"
#include "extension/sharding/table/upserted_row.h"

extern "C" {
#include "access/tableam.h"
}

#include <span>

namespace pgquorum::sharding {

void SetRowCallbacks(TableAmRoutine& routine);

// Sends the leading rows that belong to one table and group, so that locks are taken in the
// statement's order. Returns their number. `lock` is for the conflicting rows, which another part
// of the statement may change if it `shares_table`. The first row's outcome is always known.
Size UpsertAhead(CommandId command, int lock, bool shares_table, std::span<UpsertedRow> rows);
// The transaction runs a MERGE.
void NoteMerge();

// Sends the writes that are still queued. Call it before a statement ends.
void FlushInserts();
void ResetRowState();

}  // namespace pgquorum::sharding
