// What the transaction has written to distributed tables, as far as that saves asking a group.
#pragma once

#include "extension/sharding/table/row_versions.h"

namespace pgquorum::sharding {

// A row of the table is inserted or updated by the access method.
void NoteNewVersion(Oid relation, CommandId command);
// Rows are updated or deleted by a fragment.
void NoteChange(CommandId command);
// A kept row is.
void NoteReplacement(const ItemPointerData& kept, CommandId command);

bool HasChangesAfter(CommandId command);
bool HasNewVersionsSince(Oid relation, CommandId command);
bool IsLastChanged(const ItemPointerData& kept);
bool MayBeOwnVersion(Oid relation, const RowVersion& version);
bool MayBeReplaced(const ItemPointerData& kept);
// Whether the row is locked at least so strongly, and no later command can have changed it.
bool IsStillLocked(const RowVersion& version, LockTupleMode mode);

void ForgetWrites();

}  // namespace pgquorum::sharding
