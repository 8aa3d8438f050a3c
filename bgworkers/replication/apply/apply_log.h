// What the worker leaves for the administrator: conflicts, dead letters, what it is doing.
#pragma once

#include "multimaster/change/record.h"
#include "multimaster/conflict/by_stamp.h"

#include "bgworkers/replication/apply/apply_row.h"
#include "pgcommon/pg.h"

extern "C" {
#include "executor/tuptable.h"
}

namespace pgquorum::replication::server {

// `local`: the row as it is here, null when it is not.
void LogConflict(const ApplyContext& context, const RelationRecord& remote, const RowRecord& row,
                 const StampedRow& known, const StampVerdict& verdict, Strategy strategy,
                 TupleTableSlot* local);

// A copy replaces or deletes the version of a row that was written at `written`. It is logged
// unless the other site is known to have had it. `local` is null for a deletion here, `copied` for
// one there.
void LogOverwritten(const ApplyContext& context, Relation leaf, const Stamp& written,
                    TupleTableSlot* local, TupleTableSlot* copied);
// The same for a version that is in system.displaced_rows.
void LogOverwrittenDisplaced(const ApplyContext& context, Relation leaf, const bytea* key,
                             const Stamp& written, TupleTableSlot* copied);
// The same for a row without a key, which the copy of site `context.stamp.origin` removes.
void LogRemovedKeyless(const ApplyContext& context, const RelationRecord& table,
                       const RowRecord& row, const Stamp& written);

// This transaction deletes a displaced row, which was written at `stamp`.
void LogDeletedDisplacedRow(Relation leaf, const Stamp& stamp, TupleTableSlot* row);

struct Failure {
  const char* sqlstate;
  const char* message;
  const char* detail;
};
void LogDeadLetter(const ApplyContext& context, const RelationRecord& remote, const RowRecord& row,
                   const Failure& failure);
// The row is being applied: letters of statements on it that its transaction had made before are
// void then. `before`: only those with a lower number, 0: all.
void DropEarlierLetters(const ApplyContext& context, const RelationRecord& remote,
                        const RowRecord& row, int64_t before);

struct Activity {
  uint16_t site;
  const char* state;
  const char* last_error;  // null: none
  int64_t transactions;    // these since the worker started
  int64_t rows;
  int64_t conflicts;
  int64_t repeats;  // rolled back, and applied again
  bool clock_is_known;
  int64_t clock_ahead_ms;  // of that site, of ours
};
// In a transaction of its own. False: the site has left the group.
bool ReportActivity(const Activity& activity);

}  // namespace pgquorum::replication::server
