#include "extension/replication/ddl/branch_rows.h"

extern "C" {
#include "access/htup_details.h"
#include "access/relation.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "storage/bufmgr.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "bgworkers/replication/remote/site_branches.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_storage.h"
#include "pgcommon/exact_text.h"

namespace pgquorum::replication::server {

namespace {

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

// ---- net changes, as deletions and insertions --------------------------------------------------

enum class OwnChange : uint8_t { kNone, kDeleted, kInserted, kUnknown };

// What this transaction has done to a row version from command `since` on.
OwnChange ChangeOf(Relation leaf, HeapTuple row, Buffer buffer, CommandId since) {
  LockBuffer(buffer, BUFFER_LOCK_SHARE);
  HeapTupleHeader header = row->t_data;
  OwnChange change = OwnChange::kNone;
  if (IsDeletedByOwnTransaction(header)) {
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

// Sends one kind of change of one leaf in batches: whole rows, or the keys of deleted ones.
class RowSender {
 public:
  RowSender(Oid table, Relation leaf, OwnChange kind)
      : table_(table), leaf_(leaf), kind_(kind), key_(KeyOf(leaf)) {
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
        AppendValue(&values_, leaf_, row, Column(i)->attnum);
      }
    }
    if (key_.count > 0) {
      ForgetKey(table_, KeyBytes(leaf_, key_, row));
    }
    ++rows_;
    if (values_.len >= kBranchBatchBytes) {
      Flush();
    }
  }

  void Flush() {
    if (rows_ == 0) {
      return;
    }
    RunInBranches(psprintf("SELECT pgquorum_internal.receive_rows(%s, %s, %d, %s, %s)",
                           TableLiteral(table_), kind_ == OwnChange::kDeleted ? "true" : "false",
                           rows_, ArrayLiteral(names_), ArrayLiteral(values_)));
    resetStringInfo(&values_);
    rows_ = 0;
  }

 private:
  Form_pg_attribute Column(int i) const { return TupleDescAttr(RelationGetDescr(leaf_), i); }

  bool IsSent(int i) const {
    return kind_ == OwnChange::kDeleted ? key_.Has(Column(i)->attnum) : Travels(Column(i));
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
bool SendNetChanges(Oid table, OwnChange kind, CommandId since) {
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

void SendAsInsertions(Oid table) {
  CommandCounterIncrement();
  PushActiveSnapshot(GetLatestSnapshot());
  ForEachLeaf(table, [&](Relation leaf) {
    RowSender sender(table, leaf, OwnChange::kInserted);
    ForEachRow(leaf, GetActiveSnapshot(), [&](HeapTuple row, Buffer) { sender.Add(row); });
    sender.Flush();
  });
  PopActiveSnapshot();
}

}  // namespace

void ForgetKey(Oid table, const bytea* key) {
  ForgetEntry(Catalogue::kTombstone, table, key);
  ForgetEntry(Catalogue::kRowState, table, key);
}

void ForgetAllKeys(Oid table) {
  ForgetAllEntries(Catalogue::kTombstone, table);
  ForgetAllEntries(Catalogue::kRowState, table);
}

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

bool IsDeletedByOwnTransaction(HeapTupleHeader header) {
  return (header->t_infomask & HEAP_XMAX_INVALID) == 0 &&
         !HEAP_XMAX_IS_LOCKED_ONLY(header->t_infomask) &&
         TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetUpdateXid(header));
}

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

void AppendValue(StringInfo array, Relation leaf, HeapTuple row, AttrNumber column) {
  bool is_null = false;
  Datum value = heap_getattr(row, column, RelationGetDescr(leaf), &is_null);
  Oid type = TupleDescAttr(RelationGetDescr(leaf), column - 1)->atttypid;
  AppendElement(array, is_null ? nullptr : pg::ExactText(type, value));
}

const char* TableLiteral(Oid table) {
  return quote_literal_cstr(quote_qualified_identifier(get_namespace_name(get_rel_namespace(table)),
                                                       get_rel_name(table)));
}

}  // namespace pgquorum::replication::server

// pgquorum_internal.send_rows(target regclass, since bigint). Null: all rows, and no deletions.
PGQUORUM_FUNCTION(pgquorum_send_rows) {
  using namespace pgquorum::replication::server;
  Oid table = PG_GETARG_OID(0);
  int level = pgquorum::pg::BeginPlainOutput();
  bool sent = true;
  if (PG_ARGISNULL(1)) {
    SendAsInsertions(table);
  } else {  // deletions first, so that no unique value is there twice in between
    const auto since = static_cast<CommandId>(PG_GETARG_INT64(1));
    sent = SendNetChanges(table, OwnChange::kDeleted, since) &&
           SendNetChanges(table, OwnChange::kInserted, since);
  }
  pgquorum::pg::EndPlainOutput(level);
  PG_RETURN_BOOL(sent);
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

// pgquorum_internal.is_new_relation(target regclass): this transaction has created it.
PGQUORUM_FUNCTION(pgquorum_is_new_relation) {
  Relation relation = relation_open(PG_GETARG_OID(0), AccessShareLock);
  const bool is_new = relation->rd_createSubid != InvalidSubTransactionId;
  relation_close(relation, AccessShareLock);
  PG_RETURN_BOOL(is_new);
}

// pgquorum_internal.is_in_use(target regclass): by a running statement or a cursor of this session.
PGQUORUM_FUNCTION(pgquorum_is_in_use) {
  bool used = false;
  ListCell* cell = nullptr;
  foreach (cell, pgquorum::replication::server::PartsOf(PG_GETARG_OID(0), AccessShareLock)) {
    Relation part = table_open(lfirst_oid(cell), AccessShareLock);
    used = used || part->rd_refcnt > 1;
    table_close(part, NoLock);
  }
  PG_RETURN_BOOL(used);
}
