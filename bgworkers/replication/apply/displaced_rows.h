// Rows that do not go together: two with one unique value, one whose parent is gone. The same ones
// leave their tables at every site (core/conflict/constraints.h): what is known of them is kept
// (kept_rows.h) for no row, and they return when nothing stands in their way any more.
//
// Nothing of this runs while transactions apply without a violation. One that does not is applied
// row by row, and what fails then is settled here.
#pragma once

#include "multimaster/clock/hlc.h"

#include "bgworkers/replication/apply/apply_row.h"
#include "bgworkers/replication/apply/execution.h"
#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// Whether others can keep a row of the table out of it.
bool CanBeDisplaced(Relation relation);

// Before `run.remote` is written, whose newest write `stamp` names: rows that have one of its
// unique values and are older leave the table. When there is one that is not, nothing is done and
// the answer says which index it is; else null. `own`: the row that is overwritten, or null.
const char* MakeRoom(const ApplyContext& context, Relation relation, const Stamp& stamp,
                     const bytea* key, ItemPointer own, Execution& run);

// Takes a row out of its table; what refers to it is queued (apply_references.h).
void Displace(const ApplyContext& context, Relation relation, ItemPointer place,
              const char* reason);

// system.displaced_rows.
void NoteDisplaced(Oid table, bytea* key, const Stamp& stamp, const char* reason,
                   TupleTableSlot* row);
void ForgetDisplaced(Oid table, bytea* key);

// Tries them again, each in a transaction with its own stamp; one worker of the database does it.
// At most every two seconds, and outside of transactions only.
void ReturnDisplaced();

}  // namespace pgquorum::replication::server
