#include "bgworkers/replication/apply/bulk_insert.h"

#include <libpq-fe.h>

extern "C" {
#include "access/heapam.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "executor/nodeModifyTable.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/deferred_indexes.h"
#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/apply/value_input.h"
#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/stream_status.h"
#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kRowsOfAFlush = 256;

struct ColumnInput {
  int field;  // in the result
  int place;  // in the table
  int32 modifier;
  ValueInput value;
};

// A table or partition that is open for rows. Plain memory: errors jump over it.
struct BulkTarget {
  Relation relation;
  Execution run;
  ColumnInput* inputs;
  int input_count;
};

BulkTarget OpenBulkTarget(Relation relation, const CopiedRows& rows) {
  std::size_t count = rows.remote->columns.size();
  BulkTarget target = {relation, BeginExecution(relation),
                       static_cast<ColumnInput*>(palloc(sizeof(ColumnInput) * (count + 1))), 0};
  for (std::size_t i = 0; i < count; ++i) {
    AttrNumber number = LocalColumn(*rows.remote, i, relation);
    if (number != InvalidAttrNumber) {
      ColumnInput& input = target.inputs[target.input_count++];
      input.field = PQnfields(rows.result) - static_cast<int>(count - i);
      input.place = number - 1;
      Form_pg_attribute column = TupleDescAttr(RelationGetDescr(relation), input.place);
      input.modifier = column->atttypmod;
      input.value = InputOf(column->atttypid);
    }
  }
  return target;
}

void ParseRow(const BulkTarget& target, const CopiedRows& rows, int row, TupleTableSlot* slot) {
  TupleDesc columns = slot->tts_tupleDescriptor;
  ExecClearTuple(slot);
  memset(slot->tts_isnull, true, static_cast<Size>(columns->natts));
  for (int i = 0; i < target.input_count; ++i) {
    ColumnInput& input = target.inputs[i];
    if (PQgetisnull(rows.result, row, input.field) == 0) {
      slot->tts_values[input.place] =
          input.value.Read(PQgetvalue(rows.result, row, input.field), input.modifier);
      slot->tts_isnull[input.place] = false;
    }
  }
  ExecStoreVirtualTuple(slot);
}

Relation OpenLeafForRow(Oid table, const CopiedRows& rows, int row) {
  Relation root = table_open(table, RowExclusiveLock);
  if (root->rd_rel->relkind != RELKIND_PARTITIONED_TABLE) {
    return root;
  }
  BulkTarget target = OpenBulkTarget(root, rows);
  ParseRow(target, rows, row, target.run.remote);
  return OpenPartition(root, target.run);
}

// Also of transactions in progress. `key` null: of any row.
bool HasRowMetadata(Oid table, const bytea* key) {
  bool found = false;
  for (Catalogue catalogue : {Catalogue::kTombstone, Catalogue::kRowState}) {
    SnapshotData dirty;
    InitDirtySnapshot(dirty);
    CatalogueScan scan = ScanCatalogue(catalogue, table, key, &dirty);
    found = found || scan.Next() != nullptr;
    scan.End();
  }
  return found;
}

// Collects rows of one partition and writes them together.
class LeafWriter {
 public:
  LeafWriter(Oid table, Relation leaf, const CopiedRows& rows, List** rejected)
      : table_(table),
        rows_(rows),
        target_(OpenBulkTarget(leaf, rows)),
        key_(KeyOf(leaf)),
        rejected_(rejected) {
    ExecOpenIndices(target_.run.target, false);
    if (rows.may_defer_indexes) {
      DeferIndexesIfWorthwhile(target_.run.target);
    }
  }

  // False: the row belongs to another partition.
  bool Add(int row, bool expect_rows) {
    Execution& run = target_.run;
    Relation leaf = target_.relation;
    TupleTableSlot*& slot = slots_[count_];
    slot = slot != nullptr ? slot : table_slot_create(leaf, nullptr);
    ParseRow(target_, rows_, row, slot);
    if (leaf->rd_rel->relispartition && !ExecPartitionCheck(run.target, slot, run.state, false)) {
      return false;
    }
    if (expect_rows && key_.count > 0 &&
        FindByKey(leaf, key_, slot->tts_values, GetActiveSnapshot(), RowExclusiveLock, run.local)) {
      *rejected_ = lappend_int(*rejected_, row);
      return true;
    }
    if (const TupleConstr* constraints = RelationGetDescr(leaf)->constr) {
      if (constraints->has_generated_stored) {
        ExecComputeStoredGenerated(run.target, run.state, slot, CMD_INSERT);
      }
      ExecConstraints(run.target, slot, run.state);
    }
    numbers_[count_++] = row;
    if (count_ == kRowsOfAFlush) {
      Flush();
    }
    return true;
  }

  void Close() {
    Flush();
    for (int i = 0; i < kRowsOfAFlush && slots_[i] != nullptr; ++i) {
      ExecDropSingleTupleTableSlot(slots_[i]);
    }
    ExecCloseIndices(target_.run.target);
    EndExecution(target_.run);
    table_close(target_.relation, NoLock);
  }

 private:
  // Metadata is looked for after the insert, and a worker that writes a tombstone looks for the row
  // afterwards (missing_rows.h), so one of the two sees the other.
  void Flush() {
    Execution& run = target_.run;
    Relation leaf = target_.relation;
    if (count_ == 0) {
      return;
    }
    table_multi_insert(leaf, slots_, count_, GetCurrentCommandId(true), 0, nullptr);
    bool taken[kRowsOfAFlush] = {};
    for (int i = 0; i < count_ && run.target->ri_NumIndices > 0; ++i) {
      taken[i] = !compat::InsertArbiterEntries(run.target, slots_[i], run.state);
    }
    CommandCounterIncrement();
    const bool has_metadata = key_.count > 0 && HasRowMetadata(table_, nullptr);
    for (int i = 0; i < count_; ++i) {
      if (has_metadata && !taken[i]) {
        slot_getallattrs(slots_[i]);
        taken[i] = HasRowMetadata(table_, KeyBytes(leaf, key_, slots_[i]->tts_values));
      }
      if (taken[i]) {
        simple_table_tuple_delete(leaf, &slots_[i]->tts_tid, GetActiveSnapshot());
        *rejected_ = lappend_int(*rejected_, numbers_[i]);
      }
    }
    count_ = 0;
    ResetPerTupleExprContext(run.state);
    NoteProgress();
    CHECK_FOR_INTERRUPTS();
  }

  Oid table_;
  const CopiedRows& rows_;
  BulkTarget target_;
  Key key_;
  List** rejected_;
  TupleTableSlot* slots_[kRowsOfAFlush] = {};
  int numbers_[kRowsOfAFlush] = {};  // of the rows in `slots_`
  int count_ = 0;
};

}  // namespace

List* InsertInBulk(Oid table, const CopiedRows& rows, bool expect_rows) {
  List* rejected = NIL;
  PushActiveSnapshot(GetTransactionSnapshot());
  for (int row = rows.first; row < rows.end;) {
    LeafWriter writer(table, OpenLeafForRow(table, rows, row), rows, &rejected);
    const int first = row;
    while (row < rows.end && writer.Add(row, expect_rows)) {
      ++row;
    }
    writer.Close();
    if (row == first) {
      rejected = lappend_int(rejected, row++);
    }
  }
  PopActiveSnapshot();
  CommandCounterIncrement();
  return rejected;
}

}  // namespace pgquorum::replication::server
