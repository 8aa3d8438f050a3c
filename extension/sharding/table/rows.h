// The row operations of the access method. PostgreSQL's executor calls them as for a heap, so
// defaults, constraints, triggers, policies and MERGE need nothing of ours.
#pragma once

#include "extension/sharding/protocol.h"

extern "C" {
#include "access/tableam.h"
}

#include <span>

namespace pgquorum::sharding {

void SetRowCallbacks(TableAmRoutine& routine);

struct UpsertedRow {
  enum class Outcome : uint8_t { kUnknown, kInserted, kConflicts };

  TupleTableSlot* row = nullptr;
  Outcome outcome = Outcome::kUnknown;
  ItemPointerData kept = {};  // the new row, or the one that it conflicts with
};
// Sends the leading rows that belong to one group, so that locks are taken in the statement's
// order. Returns their number. `lock` is for the conflicting rows.
Size UpsertAhead(const ResultRelInfo* target, CommandId command, int lock,
                 std::span<UpsertedRow> rows);
// The executor's next speculative insert is that of this row.
void ExpectUpsert(const UpsertedRow& row);

// Sends the writes that are still queued. Call it before a statement ends.
void FlushInserts();
void ResetRowState();

}  // namespace pgquorum::sharding
