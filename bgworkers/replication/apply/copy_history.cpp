#include "bgworkers/replication/apply/copy_history.h"

#include <libpq-fe.h>

#include <algorithm>
#include <set>
#include <string>
#include <vector>

extern "C" {
#include "access/table.h"
#include "access/xact.h"
#include "executor/spi.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
}

#include "bgworkers/replication/apply/apply_log.h"
#include "bgworkers/replication/apply/copied_transactions.h"
#include "bgworkers/replication/apply/copy_source.h"
#include "bgworkers/replication/apply/keyless_table.h"
#include "bgworkers/replication/apply/subtransaction.h"
#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/metadata/row_facts.h"
#include "pgcommon/boundary.h"

namespace pgquorum::replication::server {

namespace {

// Static: an error jumps over frames.
struct HistoryCopy {
  KeylessTable table;
  keyless::CopyScope scope;
  keyless::Facts theirs;
  Stamp their_settled;
  keyless::Repair repair;
  std::set<Stamp> transactions;
  RelationRecord relation;  // with the columns of an image
  RowRecord letter;
  std::vector<int> fields;  // where these are in the copied rows
  std::vector<char*> texts;
  std::vector<bool> set_aside;
  MemoryContext memory = nullptr;
  // To read the other site's entries.
  FmgrInfo inputs[kHistoryColumns] = {};
  Oid input_parameters[kHistoryColumns] = {};
};

HistoryCopy& CopyOfHistory() {
  static auto* const copy = new HistoryCopy;
  return *copy;
}

void DescribeImageColumns(Oid table, HistoryCopy& copy) {
  Relation relation = table_open(table, AccessShareLock);
  const char* schema = get_namespace_name(RelationGetNamespace(relation));
  List* columns = ImageColumns(relation);
  pg::Boundary([&] {
    copy.relation = RelationRecord{1, schema, RelationGetRelationName(relation), {}};
    for (int i = 0; i < list_length(columns); ++i) {
      const int place = list_nth_int(columns, i) - 1;
      copy.relation.columns.push_back({NameStr(TupleDescAttr(relation->rd_att, place)->attname)});
    }
  });
  table_close(relation, NoLock);
}

void PrepareHistoryInputs(HistoryCopy& copy) {
  Relation history = OpenCatalogue(Catalogue::kRowHistory, AccessShareLock);
  for (int i = 0; i < kHistoryColumns; ++i) {
    Oid function = InvalidOid;
    getTypeInputInfo(TupleDescAttr(history->rd_att, i)->atttypid, &function,
                     &copy.input_parameters[i]);
    fmgr_info_cxt(function, &copy.inputs[i], copy.memory);
  }
  table_close(history, NoLock);
}

void ReadHeldTransactions(Oid table, HistoryCopy& copy) {
  SPI_execute(psprintf("SELECT * FROM pgquorum_internal.held_transactions(%u)", table), false, 0);
  for (uint64_t i = 0; i < SPI_processed; ++i) {
    bool is_null = false;
    HeapTuple row = SPI_tuptable->vals[i];
    const Stamp stamp =
        StampFrom(DatumGetInt64(SPI_getbinval(row, SPI_tuptable->tupdesc, 1, &is_null)),
                  DatumGetInt32(SPI_getbinval(row, SPI_tuptable->tupdesc, 2, &is_null)));
    pg::Boundary([&] { copy.scope.held.insert(stamp); });
  }
}

Stamp WriterAt(PGresult* rows, int row) {
  return StampFrom(strtoll(PQgetvalue(rows, row, 0), nullptr, 10),
                   pg_strtoint32(PQgetvalue(rows, row, 1)));
}

// Digests and arrays need one. What `work` allocates is in `memory`.
template <typename F>
void InSomeTransaction(MemoryContext memory, F work) {
  MemoryContext caller = CurrentMemoryContext;
  const bool own = !IsTransactionState();
  if (own) {
    StartTransactionCommand();
  }
  MemoryContextSwitchTo(memory);
  work();
  if (own) {
    CommitTransactionCommand();
  }
  MemoryContextSwitchTo(caller);
}

void TakeHistoryRow(PGresult* rows, int row, HistoryCopy& copy) {
  Datum values[kHistoryColumns] = {};
  bool nulls[kHistoryColumns] = {};
  for (int i = 0; i < kHistoryColumns; ++i) {
    nulls[i] = PQgetisnull(rows, row, kStampColumns + i) != 0;
    values[i] = InputFunctionCall(&copy.inputs[i],
                                  nulls[i] ? nullptr : PQgetvalue(rows, row, kStampColumns + i),
                                  copy.input_parameters[i], -1);
  }
  HistoryEntry stored;
  if (ParseHistory(values, nulls, WriterAt(rows, row), stored)) {
    copy.table.Add(stored);
    pg::Boundary([&] { copy.theirs[stored.entry.value].entries.push_back(stored.entry); });
  } else if (*VARDATA_ANY(DatumGetByteaPP(values[1])) == static_cast<char>(HistoryMark::kSettled)) {
    copy.their_settled = stored.entry.stamp;
  }
}

void TakeHistoryRows(PGresult* rows, Oid /*table*/) {
  InSomeTransaction(CopyOfHistory().memory, [&] {
    for (int row = 0; row < PQntuples(rows); ++row) {
      TakeHistoryRow(rows, row, CopyOfHistory());
    }
  });
}

void FindImageFields(PGresult* rows, HistoryCopy& copy) {
  copy.fields.clear();
  for (const RelationRecord::Column& column : copy.relation.columns) {
    int field = kStampColumns;
    while (field + 1 < PQnfields(rows) && column.name != PQfname(rows, field)) {
      ++field;
    }
    copy.fields.push_back(field);
  }
  copy.texts.resize(copy.fields.size());
}

bool SetAside(PGresult* rows, int row, HistoryCopy& copy) {
  std::ranges::transform(copy.fields, copy.texts.begin(), [&](int field) {
    return PQgetisnull(rows, row, field) != 0 ? nullptr : PQgetvalue(rows, row, field);
  });
  const RowTexts texts = {static_cast<int>(copy.texts.size()), copy.texts.data()};
  const keyless::Digest value = DigestOf(texts);
  if (!copy.table.Has(value)) {
    return false;
  }
  const Stamp written = WriterAt(rows, row);
  pg::Boundary([&] { copy.theirs[value].rows.push_back({written}); });
  if (copy.theirs[value].rows.size() == 1) {
    copy.table.Add(RowImage{value, ArrayOf(texts)});
  }
  return true;
}

// Into `copy.letter`.
void MakeRowRecord(const keyless::Digest& value, HistoryCopy& copy) {
  const RowTexts texts = copy.table.TextsOf(value);
  pg::Boundary([&] {
    copy.letter = RowRecord{Operation::kInsert, copy.relation.id, {}, {}};
    for (int i = 0; i < texts.count; ++i) {
      copy.letter.image.push_back(texts.values[i] == nullptr ? Value::Null()
                                                             : Value::Of(texts.values[i]));
    }
  });
}

// A row without a key cannot displace one that has its unique value. Its last arrival is taken back
// and becomes a dead letter.
void MakeDeadLetter(ApplyContext context, const keyless::Repair::Write& insert,
                    const Status& status, HistoryCopy& copy) {
  MakeRowRecord(insert.value, copy);
  pg::Boundary([&] {
    copy.repair.added.push_back(
        {insert.value, copy.repair.latest, std::nullopt, false, insert.row.written, -1});
  });
  context.stamp = insert.row.written ? insert.row.written : context.stamp;
  LogDeadLetter(context, copy.relation, copy.letter,
                {status.sqlstate().c_str(), status.message().c_str(), status.detail().c_str()});
}

}  // namespace

const Status& TryUniqueInsert(void (*insert)()) {
  static Status status;
  status = TryInSubtransaction(insert);
  if (!status.ok() && status.sqlstate() != "23505") {
    pg::Boundary([] { return status; });
  }
  return status;
}

TimestampTz BeginHistoryCopy(Oid table, bool initial, MemoryContext memory) {
  HistoryCopy& copy = CopyOfHistory();
  TimestampTz line = FactsOfGroup().stable_line;
  if (const Stamp settled = MarkOf(table, HistoryMark::kSettled); settled && !initial) {
    line = std::max(line, static_cast<TimestampTz>(settled.hlc.value()) + 1);
  }
  const Hlc since(static_cast<uint64_t>(std::max(line, kBeforeReplication + 1)));
  copy.scope = {{since, Origin()}, initial, {}};
  copy.theirs.clear();
  copy.their_settled = Stamp();
  copy.table.Reset(table, {FactsOfGroup().own_site, Stamp(), true});
  copy.memory = nullptr;
  if (!HasRowHistory()) {
    return line;
  }
  copy.memory = memory;
  DescribeImageColumns(table, copy);
  PrepareHistoryInputs(copy);
  ReadHeldTransactions(table, copy);
  MemoryContext caller = MemoryContextSwitchTo(memory);
  ListCell* cell = nullptr;
  foreach (cell, ReadHistory(table, nullptr)) {
    HistoryEntry stored = *static_cast<HistoryEntry*>(lfirst(cell));
    for (Datum* texts : {&stored.before, &stored.after}) {  // they outlive this snapshot
      *texts = *texts == 0 ? 0 : PointerGetDatum(PG_DETOAST_DATUM(*texts));
    }
    copy.table.Add(stored);
  }
  MemoryContextSwitchTo(caller);
  return line;
}

void ReadSourceHistory(Oid table, const char* literal) {
  if (CopyOfHistory().memory != nullptr && SourceHasHistory()) {
    ReadCatalogRows(
        "t.*", psprintf("pgquorum_internal.row_history t WHERE t.relation = %s::regclass", literal),
        table, TakeHistoryRows);
  }
}

const std::vector<bool>& SetAsideCopiedRows(PGresult* rows) {
  HistoryCopy& copy = CopyOfHistory();
  pg::Boundary([&] { copy.set_aside.assign(static_cast<std::size_t>(PQntuples(rows)), false); });
  if (!copy.table.empty()) {
    pg::Boundary([&] { FindImageFields(rows, copy); });
    InSomeTransaction(copy.memory, [&] {
      for (int row = 0; row < PQntuples(rows); ++row) {
        copy.set_aside[static_cast<std::size_t>(row)] = SetAside(rows, row, copy);
      }
    });
  }
  return copy.set_aside;
}

bool HasHistoryToMerge() {
  return !CopyOfHistory().table.empty() || CopyOfHistory().their_settled;
}

void MergeCopiedHistory(const ApplyContext& context, Oid table) {
  static const keyless::Digest* inserted = nullptr;
  HistoryCopy& copy = CopyOfHistory();
  copy.table.LockOutWriters();
  copy.table.ReadEntries(copy.scope.line);
  copy.table.ReadRows();
  pg::Boundary([&] {
    copy.repair = keyless::Merge(copy.table.facts(), copy.theirs, copy.scope);
    copy.transactions = keyless::TransactionsOf(copy.theirs, copy.scope.line);
  });
  for (const keyless::Repair::Write& write : copy.repair.deletes) {
    MakeRowRecord(write.value, copy);
    LogRemovedKeyless(context, copy.relation, copy.letter, write.row.written);
    copy.table.Delete(write.row);
  }
  for (const keyless::Repair::Write& write : copy.repair.inserts) {
    inserted = &write.value;
    if (const Status& status = TryUniqueInsert([] { CopyOfHistory().table.Insert(*inserted); });
        !status.ok()) {
      MakeDeadLetter(context, write, status, copy);
    }
  }
  copy.table.WriteEntries(copy.repair);
  RaiseMark(table, HistoryMark::kSettled, copy.their_settled);
  for (const Stamp& stamp : copy.transactions) {
    if (!copy.scope.held.contains(stamp)) {
      RecordCopiedTransaction(table, static_cast<TimestampTz>(stamp.hlc.value()),
                              stamp.origin.site.value());
    }
  }
}

}  // namespace pgquorum::replication::server
