// Rows that do not go together: two with one unique value, one whose parent is gone. The same ones
// leave their tables at every site (multimaster/conflict/row_choice.h): what is known of them is
// kept (kept_rows.h) for no row, and they return when nothing stands in their way any more.
//
// Nothing of this runs while transactions apply without a violation. One that does not is applied
// row by row, and what fails then is settled here.
#pragma once

#include "multimaster/clock/hlc.h"

#include "bgworkers/replication/apply/apply_row.h"
#include "bgworkers/replication/apply/execution.h"
#include "pgcommon/pg.h"

extern "C" {
#include "access/table.h"
#include "storage/lmgr.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::replication::server {

// Calls `visit(leaf, row)` if the table has the row now, and returns whether it has.
template <typename F>
bool WithRowInTable(Oid table, const bytea* key, F visit) {
  Relation root = table_open(table, RowExclusiveLock);
  Relation leaf = nullptr;
  TupleTableSlot* row = nullptr;
  PushActiveSnapshot(GetLatestSnapshot());
  const bool found = FindRow(root, key, GetActiveSnapshot(), &leaf, &row);
  if (found) {
    LockRelation(leaf, RowExclusiveLock);
    visit(leaf, row);
    ExecDropSingleTupleTableSlot(row);
    table_close(leaf, NoLock);
  }
  PopActiveSnapshot();
  table_close(root, NoLock);
  return found;
}

// Whether others can keep a row of the table out of it.
bool CanBeDisplaced(Relation relation);

// Before `run.remote` is written, whose newest write `stamp` names: rows that have one of its
// unique values and are older leave the table. When there is one that is not, nothing is done and
// the answer says which index it is; else null. `own`: the row that is overwritten, or null.
const char* MakeRoom(const ApplyContext& context, Relation relation, const Stamp& stamp,
                     const bytea* key, ItemPointer own, Execution& run);

// 40001.
[[noreturn]] void RaiseChangedMeanwhile(Oid table);
// Raises that if the row at `place` has changed.
void LockToDisplace(Relation relation, ItemPointer place, TupleTableSlot* row);

// Takes a row out of its table; what refers to it is queued (apply_references.h).
void Displace(const ApplyContext& context, Relation relation, ItemPointer place,
              const char* reason);

// The same for the version that `writer` wrote, if the table has the row. Raises 40001 for another.
void DisplaceVersion(const ApplyContext& context, Oid table, bytea* key, TransactionId writer);

// Carries out the actions of the row's foreign keys whose parents are missing (adjusted_rows.h), or
// displaces it. Returns what is left to check of a row that stays.
ReferenceChecks MendOrphan(const ApplyContext& context, Relation relation, ItemPointer place);

// For ShowAgain() with the row's own stamp in `context`. Raises 40001 unless the table now has that
// write. `keeps`: the transaction will commit with another stamp.
void ConfirmStamp(const ApplyContext& context, Oid table, bytea* key, bool keeps);
// Raises 40001 unless the row is in the table, or is not, as `expected`.
void RequireInTable(Oid table, bytea* key, bool expected);

// A stamp as rows are ranked by it: all that are older than replication are equal.
Stamp RankOf(const Stamp& stamp);
// That of the write which a row of the active snapshot shows.
Stamp StampOfShownRow(uint16_t own_site, Relation leaf, bytea* key, TupleTableSlot* row);

// A row that only waits for a transaction with its stamp. An earlier reason stays.
inline constexpr char kReturnsSoon[] = "it returns within seconds";

// system.displaced_rows.
void NoteDisplaced(Oid table, bytea* key, const Stamp& stamp, const char* reason,
                   TupleTableSlot* row);
void ExplainDisplaced(Oid table, bytea* key, const char* reason);
void ForgetDisplaced(Oid table, bytea* key);

// Brings the tables to what ChooseRows() says; one worker of the database does it. To be called
// once a second, outside of transactions.
void ReturnDisplaced();

}  // namespace pgquorum::replication::server
