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
