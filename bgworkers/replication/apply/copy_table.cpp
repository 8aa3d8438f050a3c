#include "bgworkers/replication/apply/copy_table.h"

#include <libpq-fe.h>

#include <set>
#include <utility>

#include "base/bytes.h"

extern "C" {
#include "access/table.h"
#include "access/xact.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "replication/origin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/apply/apply_copy.h"
#include "bgworkers/replication/apply/apply_kept.h"
#include "bgworkers/replication/apply/apply_state.h"
#include "bgworkers/replication/apply/apply_transaction.h"
#include "bgworkers/replication/apply/bulk_insert.h"
#include "bgworkers/replication/apply/copied_transactions.h"
#include "bgworkers/replication/apply/copy_history.h"
#include "bgworkers/replication/apply/copy_source.h"
#include "bgworkers/replication/apply/deferred_indexes.h"
#include "bgworkers/replication/apply/execution.h"
#include "bgworkers/replication/apply/row_memory.h"
#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/metadata/table_rules.h"
#include "bgworkers/replication/spi_work.h"
#include "pgcommon/boundary.h"
#include "pgcommon/guard.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kLeastBulkRows = 4;

using CommitStamp = std::pair<TimestampTz, uint16_t>;

// Static: an error jumps over frames.
struct TableCopy {
  RelationRecord relation;
  RowRecord row;
  bool initial = false;
  bool joining = false;
  bool keyless = false;
  bool had_rows = false;
  TimestampTz watermark = 0;  // every site has applied what is older
  // Rows older than the watermark meet only newer changes, so they can share one transaction with
  // the oldest stamp, as frozen rows do. Not if they may meet an old tombstone or displaced row.
  bool merge_old_rows = false;
  std::set<CommitStamp> present;  // without a key: transactions whose rows are here
  bool open = false;              // a transaction is, with `stamp`
  CommitStamp stamp;
};
TableCopy g_table;

void CommitStamped() {
  if (std::exchange(g_table.open, false)) {
    BuildDeferredIndexes();
    CommitTransactionCommand();
    g->local_end = Max(g->local_end, XactLastCommitEnd);
    replorigin_session_origin = InvalidRepOriginId;
  }
}

// Rows of one transaction come one after the other as a rule, and share one here. Returns whether
// it began one.
bool OpenStamped(const CommitStamp& stamp) {
  if (g_table.open && g_table.stamp == stamp) {
    return false;
  }
  CommitStamped();
  AwaitClock(stamp.first);
  replorigin_session_origin = OriginOf(stamp.second);
  replorigin_session_origin_timestamp = stamp.first;
  replorigin_session_origin_lsn = InvalidXLogRecPtr;  // no position is moved
  StartTransactionCommand();
  ForgetDeferredIndexes();
  g_table.open = true;
  g_table.stamp = stamp;
  return true;
}

CommitStamp StampAt(PGresult* rows, int i) {
  return {strtoll(PQgetvalue(rows, i, 0), nullptr, 10), pg_strtoint32(PQgetvalue(rows, i, 1))};
}

ApplyContext CopyContext() {
  const auto& [time, site] = g_table.stamp;
  ApplyContext context{g->own_site, {Hlc(static_cast<uint64_t>(time)), {SiteId(site), 1}}, true};
  context.discord = Discord::kSettle;
  context.initial = g_table.initial;
  return context;
}

void ApplyCopiedRow() {
  ApplyRow(CopyContext(), g_table.relation, g_table.row);
  SettleReferences(CopyContext());
}

// A row without a key cannot be displaced by one that has its unique value.
void ApplyOrMakeDeadLetter() {
  if (const Status& status = TryUniqueInsert(ApplyCopiedRow); !status.ok()) {
    LogDeadLetter(CopyContext(), g_table.relation, g_table.row,
                  {status.sqlstate().c_str(), status.message().c_str(), status.detail().c_str()});
  }
}

// ---- rows --------------------------------------------------------------------------------------

void ApplyRowAt(PGresult* rows, int i) {
  BuildDeferredIndexes();
  pg::Boundary([&] {
    g_table.row.operation = Operation::kInsert;
    g_table.row.image.clear();
    for (int c = kStampColumns; c < PQnfields(rows); ++c) {
      g_table.row.image.push_back(PQgetisnull(rows, i, c) != 0 ? Value{Value::Kind::kNull, {}}
                                                               : Value::Of(PQgetvalue(rows, i, c)));
    }
  });
  InRowMemory(g_table.keyless ? ApplyOrMakeDeadLetter : ApplyCopiedRow);
}

CommitStamp RowStampAt(PGresult* rows, int i) {
  CommitStamp stamp = StampAt(rows, i);
  bool old = stamp.first <= kBeforeReplication ||
             (g_table.merge_old_rows && stamp.first < g_table.watermark);
  return old ? CommitStamp{kBeforeReplication, g->site} : stamp;
}

bool HasTransaction(const CommitStamp& stamp) {
  bool old = stamp.first < g_table.watermark || stamp.first == kBeforeReplication;
  return (!g_table.initial && (old || stamp.second == g->own_site)) ||
         g_table.present.contains(stamp);
}

void TakeTransaction(PGresult* rows, int first, int end, Oid table) {
  CommitStamp stamp = RowStampAt(rows, first);
  if (g_table.keyless && HasTransaction(stamp)) {
    return;
  }
  if (OpenStamped(stamp) && g_table.keyless && stamp.first >= g_table.watermark) {
    RecordCopiedTransaction(table, stamp.first, stamp.second);
  }
  if (!g_table.initial || end - first < kLeastBulkRows) {
    for (int i = first; i < end; ++i) {
      ApplyRowAt(rows, i);
    }
    return;
  }
  InRowMemory([&] {
    List* rejected = InsertInBulk(table, {&g_table.relation, rows, first, end, g_table.joining},
                                  g_table.had_rows);
    for (int i = 0; i < list_length(rejected); ++i) {
      ApplyRowAt(rows, list_nth_int(rejected, i));
    }
  });
}

void TakeTableRows(PGresult* rows, Oid table) {
  pg::Boundary([&] {
    g_table.relation.columns.clear();
    for (int c = kStampColumns; c < PQnfields(rows); ++c) {
      g_table.relation.columns.push_back({PQfname(rows, c), false});
    }
  });
  const std::vector<bool>* set_aside = g_table.keyless ? &SetAsideCopiedRows(rows) : nullptr;
  int first = 0;  // of the rows of one transaction that follow each other
  for (int i = 0; i <= PQntuples(rows); ++i) {
    const bool left_out =
        i == PQntuples(rows) || (set_aside != nullptr && (*set_aside)[static_cast<std::size_t>(i)]);
    if (first < i && (left_out || RowStampAt(rows, i) != RowStampAt(rows, first))) {
      TakeTransaction(rows, first, i, table);
      first = i;
    }
    first = left_out ? i + 1 : first;
  }
}

// ---- row metadata ------------------------------------------------------------------------------

void MakeDeletion(Oid table, const bytea* bytes) {
  Relation relation = table_open(table, AccessShareLock);
  TupleDesc descriptor = RelationGetDescr(relation);
  Key key = KeyOf(relation);
  auto* values = static_cast<Datum*>(palloc0(sizeof(Datum) * static_cast<Size>(descriptor->natts)));
  KeyValues(relation, key, bytes, values);
  g_table.relation.columns.clear();
  g_table.row.operation = Operation::kDelete;
  g_table.row.image.clear();
  for (int i = 0; i < key.count; ++i) {
    Form_pg_attribute column = TupleDescAttr(descriptor, key.columns[i] - 1);
    Oid function = InvalidOid;
    bool is_varlena = false;
    getTypeOutputInfo(column->atttypid, &function, &is_varlena);
    const char* text = OidOutputFunctionCall(function, values[key.columns[i] - 1]);
    pg::Boundary([&] {
      g_table.relation.columns.push_back({NameStr(column->attname), false});
      g_table.row.image.push_back(Value::Of(text));
    });
  }
  table_close(relation, NoLock);
}

void TakeTombstoneRows(PGresult* rows, Oid table) {
  for (int i = 0; i < PQntuples(rows); ++i) {
    OpenStamped(StampAt(rows, i));
    g_table.merge_old_rows = g_table.merge_old_rows && g_table.stamp.first >= g_table.watermark;
    InRowMemory([&] {
      bytea* key = BytesAt(rows, i, kStampColumns);
      TranslateKey(table, VARDATA(key), VARSIZE(key) - VARHDRSZ);
      MakeDeletion(table, key);
      ApplyCopiedRow();
    });
  }
}

// Rows whose state is more than two stamps: all that the other site knows of each.
void TakeKnowledgeRows(PGresult* rows, Oid table) {
  for (int i = 0; i < PQntuples(rows); ++i) {
    OpenStamped(StampAt(rows, i));
    g_table.merge_old_rows = false;
    InRowMemory([&] {
      ApplyContext context = CopyContext();
      if (PQgetisnull(rows, i, kStampColumns + 1) == 0) {
        context.discord = Discord::kYield;
        context.reason = PQgetvalue(rows, i, kStampColumns + 1);
      }
      bytea* bytes = BytesAt(rows, i, kStampColumns);
      const std::size_t size = VARSIZE(bytes) - VARHDRSZ;
      // The key comes first, after its length (knowledge.cpp).
      const uint32_t key_size = ByteReader({VARDATA(bytes), size}).U32();
      if (sizeof(key_size) + key_size <= size) {
        TranslateKey(table, VARDATA(bytes) + sizeof(key_size), key_size);
      }
      ApplyKnowledge(context, table, VARDATA(bytes), size);
      SettleReferences(context);
    });
  }
}

// ---- a table -----------------------------------------------------------------------------------

struct TableNames {
  const char* table;      // qualified and quoted
  const char* literal;    // the same as a string constant
  const char* columns;    // that are sent, of the alias t
  const char* displaced;  // the same of a displaced row without a key, each after a comma
};

void ReadPresentTransactions(Oid table) {
  SPI_execute(psprintf("SELECT * FROM pgquorum_internal.present_transactions(%u, " INT64_FORMAT ")",
                       table, g_table.initial ? 0 : g_table.watermark),
              false, 0);
  for (uint64_t i = 0; i < SPI_processed; ++i) {
    bool is_null = false;
    HeapTuple row = SPI_tuptable->vals[i];
    TimestampTz time = DatumGetInt64(SPI_getbinval(row, SPI_tuptable->tupdesc, 1, &is_null));
    int site = DatumGetInt32(SPI_getbinval(row, SPI_tuptable->tupdesc, 2, &is_null));
    pg::Boundary([&] {
      g_table.present.insert(time <= kBeforeReplication ? CommitStamp{kBeforeReplication, g->site}
                                                        : CommitStamp{time, site});
    });
  }
}

// In a transaction of the worker's own. Returns whether the table keeps row metadata.
bool PrepareTable(Oid table, MemoryContext memory, TableNames& names) {
  Relation relation = table_open(table, AccessShareLock);
  const char* schema = get_namespace_name(RelationGetNamespace(relation));
  const TableRules& rules = RulesOf(relation);
  const bool keeps_state = rules.keeps_state;
  g_table.merge_old_rows = g_table.initial && !rules.LeavesConflicts();
  g_table.keyless = KeyOf(relation).count == 0;
  g_table.watermark = FactsOfGroup().stable_line;
  pg::Boundary([&] {
    g_table.relation = RelationRecord{1, schema, RelationGetRelationName(relation), {}};
    g_table.row = RowRecord{};
    g_table.row.relation = g_table.relation.id;
    g_table.present.clear();
  });
  MemoryContext before = MemoryContextSwitchTo(memory);
  names.table = quote_qualified_identifier(schema, RelationGetRelationName(relation));
  names.literal = quote_literal_cstr(names.table);
  StringInfo columns = makeStringInfo();
  StringInfo displaced = makeStringInfo();
  for (int i = 0; i < RelationGetDescr(relation)->natts; ++i) {
    if (Form_pg_attribute column = TupleDescAttr(RelationGetDescr(relation), i); Travels(column)) {
      appendStringInfo(columns, "%s%s", columns->len == 0 ? "" : ", ",
                       SourceColumn(NameStr(column->attname), column->atttypid));
      appendStringInfo(displaced, ", t.texts[array_position(t.column_names, %s)] AS %s",
                       quote_literal_cstr(NameStr(column->attname)),
                       quote_identifier(NameStr(column->attname)));
    }
  }
  names.columns = columns->data;
  names.displaced = displaced->data;
  MemoryContextSwitchTo(before);
  table_close(relation, NoLock);
  if (g_table.keyless) {
    g_table.merge_old_rows = false;
    BeginKeylessCopy(table);
    ReadPresentTransactions(table);
    g_table.watermark = BeginHistoryCopy(table, g_table.initial, memory);
  }
  // Without the bulk path the answer does not matter, and release 0.1.0 has no such function.
  g_table.had_rows = !Holds("pg_catalog.to_regproc('pgquorum_internal.has_rows') IS NOT NULL") ||
                     Holds(psprintf("pgquorum_internal.has_rows(%u)", table));
  return keeps_state;
}

// An adjusted row (adjusted_rows.h) is not what was written, so it comes with its row metadata.
void CopyPlainRows(Oid table, const TableNames& names) {
  if (!SourceHasRowMetadata(names.literal)) {
    ReadTableRows(names.columns, names.table, false, table, TakeTableRows);
    return;
  }
  const char* adjusted = psprintf(
      "t.xmin IN (SELECT writer FROM pgquorum_internal.row_state WHERE relation = %s::regclass)",
      names.literal);
  MemoryContext memory = CurrentMemoryContext;
  ReadTableRows(names.columns, names.table, false, table, TakeTableRows,
                psprintf("WHERE NOT %s", adjusted));
  MemoryContextSwitchTo(memory);  // the cursor's name must outlive the transaction that is open
  ReadTableRows("pgquorum_internal.row_knowledge(t.tableoid, t.ctid), NULL", names.table, false,
                table, TakeKnowledgeRows, psprintf("WHERE %s", adjusted));
}

void CopyRowsAndMetadata(Oid table) {
  static MemoryContext memory =
      AllocSetContextCreate(TopMemoryContext, "pgquorum copy", ALLOCSET_DEFAULT_SIZES);
  MemoryContextReset(memory);
  TableNames names = {};
  BeginOwnWork();
  const bool keeps_state = PrepareTable(table, memory, names);
  EndWork();
  auto read = [&](auto step) {
    MemoryContextSwitchTo(memory);
    step();
    CommitStamped();
  };
  if (g_table.keyless) {
    read([&] { ReadSourceHistory(table, names.literal); });
    read([&] { ReadTableRows(names.columns, names.table, true, table, TakeTableRows); });
    read([&] { ReadDisplacedKeyless(names.displaced, names.literal, table, TakeTableRows); });
    if (HasHistoryToMerge()) {
      OpenStamped({kBeforeReplication, g->site});
      InRowMemory([&] { MergeCopiedHistory(CopyContext(), table); });
      CommitStamped();
    }
    return;
  }
  read([&] {  // rows that are not in the table: deleted and displaced ones
    ReadCatalogRows(
        "k.bytes, d.reason",
        psprintf("pgquorum_internal.row_state t"
                 " LEFT JOIN pgquorum_internal.displaced_row d USING (relation, key) CROSS JOIN"
                 " LATERAL (SELECT pgquorum_internal.kept_knowledge(t.relation, t.key)) k(bytes)"
                 " WHERE t.relation = %s::regclass AND t.writer = '0' AND k.bytes IS NOT NULL",
                 names.literal),
        table, TakeKnowledgeRows);
  });
  if (keeps_state) {
    read([&] {
      ReadTableRows("pgquorum_internal.row_knowledge(t.tableoid, t.ctid), NULL", names.table, false,
                    table, TakeKnowledgeRows);
    });
    return;
  }
  read([&] {
    ReadCatalogRows(
        "t.key",
        psprintf("pgquorum_internal.tombstone t WHERE t.relation = %s::regclass", names.literal),
        table, TakeTombstoneRows);
  });
  read([&] { CopyPlainRows(table, names); });
}

}  // namespace

void CopyTable(Oid table, CopyKind kind) {
  const bool initial = kind != CopyKind::kMissedChanges;
  g_table.joining = kind == CopyKind::kJoin;
  g_table.open = false;
  g_table.initial = initial;
  SetInitialCopy(initial);
  pg::Finally([&] { CopyRowsAndMetadata(table); },
              [&] {
                SetInitialCopy(false);
                EndKeylessCopy(table);
              });
  MemoryContextSwitchTo(TopMemoryContext);
}

void DisplaceCopiedOrphans() {
  g_table.open = false;
  OpenStamped({GetCurrentTimestamp(), g->site});
  DisplaceOrphans(CopyContext());
  CommitStamped();
}

}  // namespace pgquorum::replication::server
