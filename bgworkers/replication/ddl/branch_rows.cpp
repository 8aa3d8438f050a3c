// Rows that a transaction writes between its schema changes. They go to its branches, so that the
// next statement finds the same rows at every site (docs/design/0033-migrations.md).
//
// The callers have locked the table against writers at all sites, and no change of it is in
// transit. So rows are replaced without conflict detection, and their metadata is dropped.
#include "pgcommon/pg.h"

extern "C" {
#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_type.h"
#include "lib/stringinfo.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/metadata/kept_rows.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/metadata/row_images.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "bgworkers/replication/remote/site_branches.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_storage.h"
#include "pgcommon/exact_text.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kBatchBytes = 512 * 1024;

// Calls `visit(leaf)` for the table, or for each of its leaf partitions.
template <typename F>
void ForEachLeaf(Oid table, F visit) {
  ListCell* cell = nullptr;
  foreach (cell, LeavesOf(table, AccessShareLock)) {
    Relation leaf = table_open(lfirst_oid(cell), AccessShareLock);
    visit(leaf);
    table_close(leaf, NoLock);
  }
}

// Calls `step()` until it returns false, and frees what each call allocates.
template <typename F>
void Repeat(F step) {
  MemoryContext memory =
      AllocSetContextCreate(CurrentMemoryContext, "pgquorum branch row", ALLOCSET_DEFAULT_SIZES);
  MemoryContext caller = MemoryContextSwitchTo(memory);
  while (step()) {
    CHECK_FOR_INTERRUPTS();
    MemoryContextReset(memory);
  }
  MemoryContextSwitchTo(caller);
  MemoryContextDelete(memory);
}

// Calls `visit(tuple, buffer)` for each row that `snapshot` shows.
template <typename F>
void ForEachRow(Relation leaf, Snapshot snapshot, F visit) {
  TableScanDesc scan = table_beginscan(leaf, snapshot, 0, nullptr);
  Repeat([&] {
    HeapTuple row = heap_getnext(scan, ForwardScanDirection);
    if (row != nullptr) {
      visit(row, reinterpret_cast<HeapScanDesc>(scan)->rs_cbuf);
    }
    return row != nullptr;
  });
  table_endscan(scan);
}

bool HasKey(Relation relation) {
  return KeyOf(relation).count > 0;
}

// ---- metadata ----------------------------------------------------------------------------------

void ForgetEntry(Catalogue catalog, Oid table, const bytea* key) {
  Entry entry = FindEntry(catalog, table, key);
  while (entry.tuple != nullptr && !LockEntry(catalog, entry.tuple->t_self, LockWaitBlock)) {
    entry = FindEntry(catalog, table, key);  // maintenance has changed it
  }
  if (entry.tuple != nullptr) {
    Relation entries = OpenCatalogue(catalog, RowExclusiveLock);
    CatalogTupleDelete(entries, &entry.tuple->t_self);
    table_close(entries, NoLock);
    CommandCounterIncrement();
  }
}

void ForgetKey(Oid table, const bytea* key) {
  ForgetEntry(Catalogue::kTombstone, table, key);
  ForgetEntry(Catalogue::kRowState, table, key);
}

void ForgetAllEntries(Catalogue catalog, Oid table) {
  CatalogueScan scan = ScanCatalogue(catalog, table, nullptr);
  MemoryContext scan_memory = CurrentMemoryContext;
  Repeat([&] {
    MemoryContext row_memory = MemoryContextSwitchTo(scan_memory);
    HeapTuple tuple = scan.Next();
    MemoryContextSwitchTo(row_memory);
    if (tuple != nullptr) {
      ForgetEntry(catalog, table, DatumGetByteaP(CopyEntry(scan.table, tuple).values[1]));
    }
    return tuple != nullptr;
  });
  scan.End();
}

// ---- sending -----------------------------------------------------------------------------------

enum class OwnChange : uint8_t { kNone, kDeleted, kInserted, kUnknown };

bool HasNewFile(Relation leaf) {
  return compat::FirstNewStorage(leaf) != InvalidSubTransactionId;
}

// COPY FREEZE hides the writer, and works only on a file that its transaction has made. In other
// files, a frozen row may have this transaction's ID from before a wraparound.
bool IsFrozenByOwnCopy(Relation leaf, HeapTupleHeader header) {
  return (leaf->rd_createSubid != InvalidSubTransactionId || HasNewFile(leaf)) &&
         HeapTupleHeaderXminFrozen(header) &&
         TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetRawXmin(header));
}

// What this transaction has done to a row version from command `since` on.
OwnChange ChangeOf(Relation leaf, HeapTuple row, Buffer buffer, CommandId since) {
  LockBuffer(buffer, BUFFER_LOCK_SHARE);
  HeapTupleHeader header = row->t_data;
  OwnChange change = OwnChange::kNone;
  if ((header->t_infomask & HEAP_XMAX_INVALID) == 0 &&
      !HEAP_XMAX_IS_LOCKED_ONLY(header->t_infomask) &&
      TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetUpdateXid(header))) {
    change = HeapTupleHeaderGetCmax(header) >= since ? OwnChange::kDeleted : change;
  } else if (TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(header))) {
    change = HeapTupleHeaderGetCmin(header) >= since ? OwnChange::kInserted : change;
  } else if (IsFrozenByOwnCopy(leaf, header) && HeapTupleHeaderGetRawCommandId(header) >= since) {
    // A frozen row has room for one command ID, which a delete that was rolled back overwrites.
    change = TransactionIdIsValid(HeapTupleHeaderGetRawXmax(header)) ? OwnChange::kUnknown
                                                                     : OwnChange::kInserted;
  }
  LockBuffer(buffer, BUFFER_LOCK_UNLOCK);
  return change;
}

// Appends an element to the text of an array, which lacks its braces.
void AppendElement(StringInfo array, const char* text) {
  appendStringInfoString(array, array->len > 0 ? "," : "");
  if (text == nullptr) {
    appendStringInfoString(array, "NULL");
    return;
  }
  appendStringInfoChar(array, '"');
  for (; *text != '\0'; ++text) {
    if (*text == '"' || *text == '\\') {
      appendStringInfoChar(array, '\\');
    }
    appendStringInfoChar(array, *text);
  }
  appendStringInfoChar(array, '"');
}

const char* ArrayLiteral(const StringInfoData& elements) {
  return quote_literal_cstr(psprintf("{%s}", elements.data));
}

// Sends one kind of change of one leaf in batches: whole rows, or the keys of deleted ones.
class RowSender {
 public:
  RowSender(Oid table, Relation leaf, OwnChange kind)
      : table_(table), leaf_(leaf), kind_(kind), key_(HasKey(leaf) ? KeyOf(leaf) : Key{}) {
    initStringInfo(&names_);
    initStringInfo(&values_);
    for (int i = 0; i < RelationGetDescr(leaf_)->natts; ++i) {
      if (IsSent(i)) {
        AppendElement(&names_, NameStr(Column(i)->attname));
      }
    }
  }

  void Add(HeapTuple row) {
    for (int i = 0; i < RelationGetDescr(leaf_)->natts; ++i) {
      if (IsSent(i)) {
        AppendElement(&values_, TextOf(row, i));
      }
    }
    if (key_.count > 0) {
      ForgetKey(table_, KeyBytes(leaf_, key_, row));
    }
    ++rows_;
    if (values_.len >= kBatchBytes) {
      Flush();
    }
  }

  void Flush() {
    if (rows_ == 0) {
      return;
    }
    const char* name = quote_qualified_identifier(get_namespace_name(get_rel_namespace(table_)),
                                                  get_rel_name(table_));
    RunInBranches(psprintf("SELECT pgquorum_internal.receive_rows(%s, %s, %d, %s, %s)",
                           quote_literal_cstr(name),
                           kind_ == OwnChange::kDeleted ? "true" : "false", rows_,
                           ArrayLiteral(names_), ArrayLiteral(values_)));
    resetStringInfo(&values_);
    rows_ = 0;
  }

 private:
  Form_pg_attribute Column(int i) const { return TupleDescAttr(RelationGetDescr(leaf_), i); }

  bool IsSent(int i) const {
    return kind_ == OwnChange::kDeleted ? key_.Has(Column(i)->attnum) : Travels(Column(i));
  }

  const char* TextOf(HeapTuple row, int i) const {
    bool is_null = false;
    Datum value = heap_getattr(row, i + 1, RelationGetDescr(leaf_), &is_null);
    return is_null ? nullptr : pg::ExactText(Column(i)->atttypid, value);
  }

  Oid table_;
  Relation leaf_;
  OwnChange kind_;
  Key key_;
  StringInfoData names_ = {};
  StringInfoData values_ = {};
  int rows_ = 0;
};

// False: some change cannot be sent by itself, such as the deletion of a row without a key.
bool SendChanges(Oid table, OwnChange kind, CommandId since) {
  // The key of one partition does not say in which partition a row is. Release 0.2.0 knows no
  // key but the primary key.
  Relation root = table_open(table, AccessShareLock);
  const bool can_send = kind == OwnChange::kInserted || OidIsValid(compat::PrimaryKeyIndex(root));
  table_close(root, NoLock);
  bool complete = true;
  ForEachLeaf(table, [&](Relation leaf) {
    RowSender sender(table, leaf, kind);
    ForEachRow(leaf, SnapshotAny, [&](HeapTuple row, Buffer buffer) {
      const OwnChange change = ChangeOf(leaf, row, buffer, since);
      complete = complete && change != OwnChange::kUnknown && (change != kind || can_send);
      if (complete && change == kind) {
        sender.Add(row);
      }
    });
    sender.Flush();
  });
  return complete;
}

// ---- receiving ---------------------------------------------------------------------------------

struct Texts {
  Datum* values;
  bool* nulls;
  int count;
};

Texts TextsOf(ArrayType* array) {
  Texts texts = {};
  deconstruct_array(array, TEXTOID, -1, false, TYPALIGN_INT, &texts.values, &texts.nulls,
                    &texts.count);
  return texts;
}

// No trigger fires: the rows are the result of those that have fired where they were written.
Execution BeginWithoutTriggers(Relation relation) {
  Execution run = BeginExecution(relation);
  run.target->ri_TrigDesc = nullptr;
  return run;
}

// With row `row` of `values` in its remote slot.
Execution BeginWithRow(Relation relation, const Texts& names, const Texts& values, int row) {
  Execution run = BeginWithoutTriggers(relation);
  TupleTableSlot* slot = run.remote;
  memset(slot->tts_isnull, true, static_cast<Size>(slot->tts_tupleDescriptor->natts));
  for (int i = 0, at = row * names.count; i < names.count; ++i, ++at) {
    const char* name = names.nulls[i] ? "" : TextDatumGetCString(names.values[i]);
    AttrNumber column = get_attnum(RelationGetRelid(relation), name);
    if (column <= 0) {
      ereport(ERROR, (errcode(ERRCODE_UNDEFINED_COLUMN),
                      errmsg("replicated table \"%s\" has no column \"%s\" at this site",
                             RelationGetRelationName(relation), name)));
    }
    if (!values.nulls[at]) {
      slot->tts_values[column - 1] =
          FromText(relation, column, TextDatumGetCString(values.values[at]));
      slot->tts_isnull[column - 1] = false;
    }
  }
  ExecStoreVirtualTuple(slot);
  return run;
}

bytea* KeyOfRemote(Relation relation, const Execution& run) {
  Key key = KeyOf(relation);
  for (int i = 0; i < key.count; ++i) {
    if (run.remote->tts_isnull[key.columns[i] - 1]) {
      ereport(ERROR, (errcode(ERRCODE_NOT_NULL_VIOLATION),
                      errmsg("a received row of table \"%s\" has no key",
                             RelationGetRelationName(relation))));
    }
  }
  return KeyBytes(relation, key, run.remote->tts_values);
}

void ReceiveRow(Oid table, bool deleted, const Texts& names, const Texts& values, int row) {
  PushActiveSnapshot(GetLatestSnapshot());
  Relation relation = table_open(table, RowExclusiveLock);
  Execution run = BeginWithRow(relation, names, values, row);
  if (relation->rd_rel->relkind == RELKIND_PARTITIONED_TABLE) {
    relation = OpenPartition(relation, run);
    run = BeginWithRow(relation, names, values, row);
  }
  bytea* key = deleted || HasKey(relation) ? KeyOfRemote(relation, run) : nullptr;
  if (!deleted) {
    Execute(TableAction::kInsert, run);
  } else if (FindByKey(relation, KeyOf(relation), run.remote->tts_values, GetActiveSnapshot(),
                       RowExclusiveLock, run.local)) {
    Execute(TableAction::kDelete, run);
  }
  EndExecution(run);
  table_close(relation, NoLock);
  PopActiveSnapshot();
  CommandCounterIncrement();
  if (key != nullptr) {
    ForgetKey(table, key);
  }
}

// Deletes all rows of a leaf or, with `keep`, makes those of other transactions this one's.
void ResetLeaf(Relation leaf, bool keep) {
  PushActiveSnapshot(GetLatestSnapshot());
  LockRelation(leaf, RowExclusiveLock);
  ForEachRow(leaf, GetActiveSnapshot(), [&](HeapTuple row, Buffer) {
    if (keep && TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(row->t_data))) {
      return;
    }
    HeapTuple copy = heap_copytuple(row);
    simple_heap_delete(leaf, &copy->t_self);
    if (keep) {
      Execution run = BeginWithoutTriggers(leaf);
      heap_deform_tuple(copy, RelationGetDescr(leaf), run.remote->tts_values,
                        run.remote->tts_isnull);
      ExecStoreVirtualTuple(run.remote);
      Execute(TableAction::kInsert, run);
      EndExecution(run);
    }
  });
  PopActiveSnapshot();
  CommandCounterIncrement();
}

}  // namespace

}  // namespace pgquorum::replication::server

// pgquorum_internal.send_rows(target regclass, since bigint). Null: all rows, and no deletions.
PGQUORUM_FUNCTION(pgquorum_send_rows) {
  using namespace pgquorum::replication::server;
  Oid table = PG_GETARG_OID(0);
  CommandId since = PG_ARGISNULL(1) ? FirstCommandId : static_cast<CommandId>(PG_GETARG_INT64(1));
  int level = pgquorum::pg::BeginPlainOutput();
  // Deletions first, so that no unique value is there twice in between.
  bool sent = (PG_ARGISNULL(1) || SendChanges(table, OwnChange::kDeleted, since)) &&
              SendChanges(table, OwnChange::kInserted, since);
  pgquorum::pg::EndPlainOutput(level);
  PG_RETURN_BOOL(sent);
}

// pgquorum_internal.store_rows(target regclass, deleted boolean, count integer, names text[],
// "values" text[])
PGQUORUM_FUNCTION(pgquorum_store_rows) {
  using namespace pgquorum::replication::server;
  int count = PG_GETARG_INT32(2);
  Texts names = TextsOf(PG_GETARG_ARRAYTYPE_P(3));
  Texts values = TextsOf(PG_GETARG_ARRAYTYPE_P(4));
  if (count < 1 || int64_t{count} * names.count != values.count) {
    ereport(ERROR, (errcode(ERRCODE_PROTOCOL_VIOLATION),
                    errmsg("the number of received values does not match the rows and columns")));
  }
  int row = 0;
  Repeat([&] {
    ReceiveRow(PG_GETARG_OID(0), PG_GETARG_BOOL(1), names, values, row);
    return ++row < count;
  });
  PG_RETURN_VOID();
}

// pgquorum_internal.reset_rows(target regclass, keep boolean)
PGQUORUM_FUNCTION(pgquorum_reset_rows) {
  using namespace pgquorum::replication::server;
  ForEachLeaf(PG_GETARG_OID(0), [&](Relation leaf) { ResetLeaf(leaf, PG_GETARG_BOOL(1)); });
  ForgetAllEntries(Catalogue::kTombstone, PG_GETARG_OID(0));
  ForgetAllEntries(Catalogue::kRowState, PG_GETARG_OID(0));
  PG_RETURN_VOID();
}

// pgquorum_internal.next_command(): later statements of this transaction have at least this ID.
PGQUORUM_FUNCTION(pgquorum_next_command) {
  CommandCounterIncrement();
  PG_RETURN_INT64(GetCurrentCommandId(false));
}

// pgquorum_internal.has_new_files(target regclass): as after TRUNCATE in this transaction.
PGQUORUM_FUNCTION(pgquorum_has_new_files) {
  using namespace pgquorum::replication::server;
  bool found = false;
  ForEachLeaf(PG_GETARG_OID(0), [&](Relation leaf) { found = found || HasNewFile(leaf); });
  PG_RETURN_BOOL(found);
}

// pgquorum_internal.is_new_table(target regclass): this transaction has created it.
PGQUORUM_FUNCTION(pgquorum_is_new_table) {
  Relation table = table_open(PG_GETARG_OID(0), AccessShareLock);
  const bool is_new = table->rd_createSubid != InvalidSubTransactionId;
  table_close(table, NoLock);
  PG_RETURN_BOOL(is_new);
}

// pgquorum_internal.is_in_use(target regclass): by a running statement or a cursor of this session.
PGQUORUM_FUNCTION(pgquorum_is_in_use) {
  bool used = false;
  ListCell* cell = nullptr;
  foreach (cell, find_all_inheritors(PG_GETARG_OID(0), AccessShareLock, nullptr)) {
    Relation part = table_open(lfirst_oid(cell), AccessShareLock);
    used = used || part->rd_refcnt > 1;
    table_close(part, NoLock);
  }
  PG_RETURN_BOOL(used);
}
