// INSERT … ON CONFLICT and MERGE without a transaction id.
//
// The executor takes one for a speculative insertion, when its own look finds no conflict. So a
// check that the planner adds decides first. Without a conflict it stores the row and its arbiter
// entries, and hides the indexes, so that the executor takes its plain path. With one, the access
// methods repeat that answer to the executor's look; for DO UPDATE the row is locked by then.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "executor/execdesc.h"
#include "utils/rel.h"
}

namespace pgquorum::fusion::server {

// After the start of a statement that writes on a standby instance.
void NoteStandbyStatement(QueryDesc* query);

// For tuple_insert. True: the row is stored already.
bool TakeStoredRow(Relation table);
// For the index scan and the fetch of the executor's look. Null: there is no answer to repeat.
const ItemPointerData* KnownConflict(Relation table);
void ForgetArbitration();  // after the fetch, and after an error

// A row was changed before by `command` of this transaction. Raises if that is a running MERGE.
void RefuseSecondMerge(CommandId command);

}  // namespace pgquorum::fusion::server
