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

// Sends the leading rows that belong to one group, so that locks are taken in the statement's
// order. Returns their number. Another part of the statement may change the conflicting rows if it
// `shares_table`. The first row's outcome is always known.
Size UpsertAhead(CommandId command, bool shares_table, std::span<UpsertedRow> rows);
// The transaction runs a MERGE.
void NoteMerge();

// Sends the writes that are still queued. Call it before a statement ends.
void FlushInserts();
// The same, unless this executor has written only ordinary tables, as that of an audit trigger does
// between the rows of a batch. It may be null.
void FlushWritesOf(const EState* executor);
void ResetRowState();

}  // namespace pgquorum::sharding
