// pgquorum_internal.changed_parent: which row had a referenced value until an applied change took
// it away, for late_actions.h. Everything here may raise.
#pragma once

#include "bgworkers/replication/apply/apply_row.h"
#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// After an update or a delete of the row with `key`. `references`: HashesOfParent() from before.
// `new_key` is null for a delete.
void NoteChangedParent(const Stamp& stamp, Oid table, const bytea* key, const bytea* new_key,
                       const int64_t* references);

// Before a received change is applied: a key update, or a change of a displaced row.
void NoteKeyUpdate(const ApplyContext& context, Relation leaf, const RelationRecord& remote,
                   const RowRecord& row);
void NoteDisplacedParent(const ApplyContext& context, Relation leaf, const RelationRecord& remote,
                         const RowRecord& row);
// After it: a change of a row that was in its table.
void NoteShownParent(const ApplyContext& context, Relation leaf, Operation operation,
                     const ReferenceChecks& checks);

}  // namespace pgquorum::replication::server
