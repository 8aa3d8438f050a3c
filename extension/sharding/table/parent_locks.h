// Checks the foreign keys of written rows in batches. A batch never waits and never refuses a row:
// one whose parents it could not lock gets PostgreSQL's own check, with its waits and errors.
#pragma once

#include "extension/sharding/table/foreign_keys.h"

namespace pgquorum::sharding {

// Whether all rows that this kept row refers to are locked FOR KEY SHARE. Locks those of the rows
// that were written after it too.
bool HasLockedParents(Oid relation, const ItemPointerData& row);
// For a child that is an ordinary table (heap_writes.h).
void LockParentsOfHeapRows(const TriggerData& call, const List* writes);
// At the end of the transaction.
void ForgetLockedParents();

}  // namespace pgquorum::sharding
