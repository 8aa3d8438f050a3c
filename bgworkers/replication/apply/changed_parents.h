// pgquorum_internal.changed_parent: which row had a referenced value until an applied change took
// it away, for late_actions.h. Everything here may raise.
#pragma once

#include "bgworkers/replication/apply/apply_row.h"
#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// A copy shows that a row is gone, but not whether it has another key now.
enum class ParentFate : uint8_t { kUpdated, kDeleted, kGone };

// After an update or a delete of the row with `key`. `references`: HashesOfParent() from before.
// `new_key` is `key` unless another is known.
void NoteChangedParent(const Stamp& stamp, ParentFate fate, Oid table, const bytea* key,
                       const bytea* new_key, const int64_t* references);

// Before a received change is applied: a key update, or a change of a displaced row.
void NoteKeyUpdate(const ApplyContext& context, Relation leaf, const RelationRecord& remote,
                   const RowRecord& row);
void NoteDisplacedParent(const ApplyContext& context, Relation leaf, const RelationRecord& remote,
                         const RowRecord& row);
// What a received change was at its origin: a delete may be the first half of a key update.
Operation OriginalOperation(const RowRecord& row);
// After it: a change of a row that was in its table.
void NoteShownParent(const ApplyContext& context, Relation leaf, Operation operation,
                     const ReferenceChecks& checks);

}  // namespace pgquorum::replication::server
