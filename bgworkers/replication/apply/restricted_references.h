// References that must not get their ON DELETE SET NULL or SET DEFAULT, because the parent was not
// deleted. Their rows are displaced instead. Not every site may know of the update, so they pass
// pgquorum_internal.restricted_reference on to each other. Everything here may raise.
#pragma once

#include "bgworkers/replication/apply/referential_actions.h"
#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// pgquorum_internal.updated_value: what recent updates have taken away, as HashesOfParent() names
// it.
void NoteUpdatedValues(Relation parent, const int64_t* references);
// The same before a user's update.
void NoteOwnUpdate(Relation parent, TupleTableSlot* before, TupleTableSlot* after);
bool WasUpdated(int64_t reference);

// `value`: RowReference::shared_hash.
void RestrictReference(Oid table, bytea* key, int64_t value);
bool IsRestricted(Oid table, const bytea* key, int64_t value);

// For each apply worker, outside of transactions.
void ShareRestrictions();

}  // namespace pgquorum::replication::server
