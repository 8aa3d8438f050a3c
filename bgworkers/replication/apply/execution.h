// One row of another site on its way into a table: values, the executor, and the write itself.
#pragma once

#include "base/large_buffer.h"
#include "multimaster/change/record.h"

#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/table_owner.h"
#include "pgcommon/pg.h"

extern "C" {
#include "executor/executor.h"
#include "nodes/execnodes.h"
#include "utils/rel.h"
}

namespace pgquorum::replication::server {

// What execution of one row needs; the memory is the executor's.
struct Execution {
  EState* state;
  ResultRelInfo* target;
  TupleTableSlot* remote;  // what is to be written
  TupleTableSlot* local;   // what is there
  SavedUser caller;

  bool fires_triggers() const { return target->ri_TrigDesc != nullptr; }
};

// While it is on, rows are taken as they are: not even ENABLE ALWAYS triggers fire, and CHECK
// constraints that are NOT VALID are not checked.
void SetInitialCopy(bool on);

// Everything between the two calls runs as the table's owner.
Execution BeginExecution(Relation relation);
// The same where no trigger is to fire. It leaves the deferred triggers of a user's transaction
// alone.
Execution BeginExecutionWithoutTriggers(Relation relation);
void EndExecution(Execution& run);

// This site's column of that name; raises when there never was one. Zero: it is dropped since.
AttrNumber LocalColumn(const RelationRecord& remote, std::size_t i, Relation relation);
Datum FromText(Relation relation, AttrNumber number, const char* text);
// The values as they came, by the names of their columns.
void FillSlot(const RelationRecord& remote, const Image& image, Relation relation,
              TupleTableSlot* slot);
// The key alone; the rest is null.
void FillKey(Relation relation, const Key& key, const bytea* bytes, TupleTableSlot* slot);
// The table itself, or the partition that rows of this key belong to, opened; null when there is
// none. Closes `root`.
Relation OpenLeaf(Relation root, const bytea* key, LOCKMODE lock);
// Of a partitioned table: the partition that `run.remote` belongs to, opened. Ends `run` and closes
// the table. The key holds what decides, and never changes.
Relation OpenPartition(Relation root, Execution& run);

// Fills the stored generated columns of a row that has not been written yet.
void ComputeGenerated(Execution& run, TupleTableSlot* row);
// Whether the row satisfies the table's CHECK constraints.
bool SatisfiesChecks(Execution& run, TupleTableSlot* row);

// Writes `run.remote`, or deletes `run.local`.
void Execute(TableAction action, Execution& run);
// Puts `run.remote` in the place of `run.local`, which is not locked and has the same key; for
// tables where no trigger fires. False: somebody has changed that row since, and nothing was done.
bool UpdateIfUnchanged(Execution& run);

}  // namespace pgquorum::replication::server
