// Writes the rows that a branch is sent (branch_rows.h).
#include "extension/replication/ddl/branch_rows.h"

extern "C" {
#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "storage/lmgr.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/execution.h"
#include "extension/replication/ddl/equal_rows.h"
#include "extension/replication/ddl/replica_mode.h"
#include "bgworkers/replication/metadata/row_facts.h"

namespace pgquorum::replication::server {

namespace {

struct TextArray {
  Datum* values;
  bool* nulls;
  int count;
};

TextArray TextsOf(ArrayType* array) {
  TextArray texts = {};
  deconstruct_array(array, TEXTOID, -1, false, TYPALIGN_INT, &texts.values, &texts.nulls,
                    &texts.count);
  return texts;
}

struct SentRow {
  TextArray names;
  TextArray values;  // as many
};

void RequireValues(bool enough) {
  if (!enough) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("the number of received values does not match the rows and columns")));
  }
}

// Takes it off the front of `values`.
SentRow TakeSentRow(const TextArray& names, TextArray& values) {
  RequireValues(values.count >= names.count);
  const SentRow row = {names, {values.values, values.nulls, names.count}};
  values = {values.values + names.count, values.nulls + names.count, values.count - names.count};
  return row;
}

// No trigger fires: the rows are the result of those that have fired where they were written.
Execution BeginWithoutTriggers(Relation relation) {
  Execution run = BeginExecution(relation);
  run.target->ri_TrigDesc = nullptr;
  return run;
}

void FillRemote(Relation relation, const SentRow& row, Execution& run) {
  TupleTableSlot* slot = ExecClearTuple(run.remote);
  memset(slot->tts_isnull, true, static_cast<Size>(slot->tts_tupleDescriptor->natts));
  for (int i = 0; i < row.names.count; ++i) {
    const char* name = row.names.nulls[i] ? "" : TextDatumGetCString(row.names.values[i]);
    AttrNumber column = get_attnum(RelationGetRelid(relation), name);
    if (column <= 0) {
      ereport(ERROR, (errcode(ERRCODE_UNDEFINED_COLUMN),
                      errmsg("replicated table \"%s\" has no column \"%s\" at this site",
                             RelationGetRelationName(relation), name)));
    }
    if (!row.values.nulls[i]) {
      slot->tts_values[column - 1] =
          FromText(relation, column, TextDatumGetCString(row.values.values[i]));
      slot->tts_isnull[column - 1] = false;
    }
  }
  ExecStoreVirtualTuple(slot);
}

Relation OpenLeafOf(Oid table, const SentRow& row) {
  Relation relation = table_open(table, RowExclusiveLock);
  if (relation->rd_rel->relkind != RELKIND_PARTITIONED_TABLE) {
    return relation;
  }
  Execution run = BeginWithoutTriggers(relation);
  FillRemote(relation, row, run);
  return OpenPartition(relation, run);
}

// Null without a key.
bytea* KeyOfRemote(Relation relation, const Execution& run) {
  Key key = KeyOf(relation);
  for (int i = 0; i < key.count; ++i) {
    if (run.remote->tts_isnull[key.columns[i] - 1]) {
      ereport(ERROR, (errcode(ERRCODE_NOT_NULL_VIOLATION),
                      errmsg("a received row of table \"%s\" has no key",
                             RelationGetRelationName(relation))));
    }
  }
  return key.count == 0 ? nullptr : KeyBytes(relation, key, run.remote->tts_values);
}

bool FindByKeyOfRemote(Relation leaf, Execution& run) {
  return FindByKey(leaf, KeyOf(leaf), run.remote->tts_values, GetActiveSnapshot(), RowExclusiveLock,
                   run.local);
}

// The issuing site sends the whole table after this error.
void RequireEqualRow(Relation leaf, Execution& run) {
  if (!FindEqualRow(leaf, run.remote, run.local)) {
    ereport(ERROR, (errcode(ERRCODE_NO_DATA_FOUND),
                    errmsg("row not found in table \"%s\"", RelationGetRelationName(leaf))));
  }
}

// Puts `row` in the place of `old`; either may be null. Both belong to `leaf`, which is closed.
// `replaces`: in the place of the row with its key.
void WriteSentRow(Oid table, Relation leaf, const SentRow* old, const SentRow* row, bool replaces) {
  PushActiveSnapshot(GetLatestSnapshot());
  Execution run = BeginWithoutTriggers(leaf);
  bytea* keys[2] = {};
  bool found = false;
  if (old != nullptr) {
    FillRemote(leaf, *old, run);
    keys[0] = KeyOfRemote(leaf, run);
    if (keys[0] == nullptr) {
      RequireEqualRow(leaf, run);
    }
    found = keys[0] == nullptr || FindByKeyOfRemote(leaf, run);
  }
  if (row != nullptr) {
    FillRemote(leaf, *row, run);
    keys[1] = KeyOfRemote(leaf, run);
    found = found || (replaces && keys[1] != nullptr && FindByKeyOfRemote(leaf, run));
    Execute(found ? TableAction::kUpdate : TableAction::kInsert, run);
  } else if (found) {
    Execute(TableAction::kDelete, run);
  }
  EndExecution(run);
  table_close(leaf, NoLock);
  PopActiveSnapshot();
  CommandCounterIncrement();
  for (const bytea* key : keys) {
    if (key != nullptr) {
      ForgetKey(table, key);
    }
  }
}

void ReceiveRow(Oid table, BranchStep step, const SentRow* old, const SentRow* row) {
  Relation from = old == nullptr ? nullptr : OpenLeafOf(table, *old);
  Relation to = row == nullptr ? nullptr : OpenLeafOf(table, *row);
  if (from == to) {
    table_close(to, NoLock);
    WriteSentRow(table, from, old, row, false);
    return;
  }
  if (from != nullptr) {
    WriteSentRow(table, from, old, nullptr, false);
  }
  if (to != nullptr) {
    WriteSentRow(table, to, nullptr, row, step == BranchStep::kReplace);
  }
}

// Calls `visit(leaf, row)` for the rows that this transaction has not written from `since` on.
template <typename F>
void ForEachOlderRow(Oid table, CommandId since, F visit) {
  PushActiveSnapshot(GetLatestSnapshot());
  ForEachLeaf(table, [&](Relation leaf) {
    LockRelation(leaf, RowExclusiveLock);
    ForEachRow(leaf, GetActiveSnapshot(), [&](HeapTuple row, Buffer) {
      if (!TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(row->t_data)) ||
          HeapTupleHeaderGetCmin(row->t_data) < since) {
        visit(leaf, heap_copytuple(row));
      }
    });
  });
  PopActiveSnapshot();
  CommandCounterIncrement();
}

void DeleteOlderRows(Oid table, CommandId since) {
  ForEachOlderRow(table, since,
                  [](Relation leaf, HeapTuple row) { simple_heap_delete(leaf, &row->t_self); });
}

// By an update, which a subscriber can apply whichever operations it gets.
void WriteAgain(Relation leaf, HeapTuple row) {
  Execution run = BeginWithoutTriggers(leaf);
  table_tuple_fetch_row_version(leaf, &row->t_self, SnapshotAny, run.local);
  heap_deform_tuple(row, RelationGetDescr(leaf), run.remote->tts_values, run.remote->tts_isnull);
  ExecStoreVirtualTuple(run.remote);
  Execute(TableAction::kUpdate, run);
  EndExecution(run);
}

struct SentBatch {
  Oid table;
  TextArray old_names;
  TextArray new_names;
  TextArray values;  // those that are left
};

void ReceiveStep(BranchStep step, SentBatch& batch) {
  static CommandId begun = FirstCommandId;
  SentRow old = {};
  SentRow row = {};
  switch (step) {
    case BranchStep::kBegin:
      CommandCounterIncrement();
      begun = GetCurrentCommandId(false);
      [[fallthrough]];
    case BranchStep::kEnd:
      return ForgetEqualRows();
    case BranchStep::kDeleteOthers:
      return DeleteOlderRows(batch.table, begun);
    case BranchStep::kDelete:
      old = TakeSentRow(batch.old_names, batch.values);
      return ReceiveRow(batch.table, step, &old, nullptr);
    case BranchStep::kUpdate:
      old = TakeSentRow(batch.old_names, batch.values);
      row = TakeSentRow(batch.new_names, batch.values);
      return ReceiveRow(batch.table, step, &old, &row);
    case BranchStep::kInsert:
    case BranchStep::kReplace:
      row = TakeSentRow(batch.new_names, batch.values);
      return ReceiveRow(batch.table, step, nullptr, &row);
  }
  ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                  errmsg("unknown kind of change %d received", static_cast<int>(step))));
}

// `step(i)`: what the i-th is.
template <typename F>
void ReceiveSteps(SentBatch batch, int count, F step) {
  RequireValues(count > 0);
  int done = 0;
  AsReplica([&] {
    Repeat([&] {
      ReceiveStep(step(done), batch);
      return ++done < count;
    });
  });
  RequireValues(batch.values.count == 0);
}

}  // namespace

}  // namespace pgquorum::replication::server

// pgquorum_internal.store_changes(target regclass, steps text, old_names text[], new_names text[],
// "values" text[])
PGQUORUM_FUNCTION(pgquorum_store_changes) {
  using namespace pgquorum::replication::server;
  const char* steps = text_to_cstring(PG_GETARG_TEXT_PP(1));
  ReceiveSteps({PG_GETARG_OID(0), TextsOf(PG_GETARG_ARRAYTYPE_P(2)),
                TextsOf(PG_GETARG_ARRAYTYPE_P(3)), TextsOf(PG_GETARG_ARRAYTYPE_P(4))},
               static_cast<int>(strlen(steps)),
               [&](int i) { return static_cast<BranchStep>(steps[i]); });
  PG_RETURN_VOID();
}

// pgquorum_internal.store_rows(target regclass, deleted boolean, count integer, names text[],
// "values" text[])
PGQUORUM_FUNCTION(pgquorum_store_rows) {
  using namespace pgquorum::replication::server;
  const TextArray names = TextsOf(PG_GETARG_ARRAYTYPE_P(3));
  ReceiveSteps({PG_GETARG_OID(0), names, names, TextsOf(PG_GETARG_ARRAYTYPE_P(4))},
               PG_GETARG_INT32(2),
               [&](int) { return PG_GETARG_BOOL(1) ? BranchStep::kDelete : BranchStep::kInsert; });
  PG_RETURN_VOID();
}

// pgquorum_internal.reset_rows(target regclass, keep boolean): deletes all rows or, with `keep`,
// makes those of other transactions this one's.
PGQUORUM_FUNCTION(pgquorum_reset_rows) {
  using namespace pgquorum::replication::server;
  if (PG_GETARG_BOOL(1)) {
    AsReplica([&] { ForEachOlderRow(PG_GETARG_OID(0), FirstCommandId, WriteAgain); });
  } else {
    DeleteOlderRows(PG_GETARG_OID(0), InvalidCommandId);
  }
  ForgetAllKeys(PG_GETARG_OID(0));
  PG_RETURN_VOID();
}
