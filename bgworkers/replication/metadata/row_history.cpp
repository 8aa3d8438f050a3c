#include "bgworkers/replication/metadata/row_history.h"

#include <algorithm>
#include <cstring>
#include <new>
#include <optional>

#include "multimaster/conflict/pending.h"

extern "C" {
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "common/pg_prng.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/metadata/row_facts.h"

namespace pgquorum::replication::server {

namespace {

// The columns of the catalog. A site follows its time.
enum HistoryColumn : uint8_t {
  kOfRelation,
  kOfValue,
  kOfId,
  kOfTime,
  kOfArrivalTime = kOfTime + 2,
  kOfArrivals = kOfArrivalTime + 2,
  kOfBefore,
  kOfAfter,
  kOfOwn,
  kOfFound,
  kOfBeforeTexts,
  kOfAfterTexts,
};
static_assert(kOfAfterTexts + 1 == kHistoryColumns);

struct HistoryRow {
  Datum values[kHistoryColumns] = {};
  bool nulls[kHistoryColumns] = {};

  void SetOrNull(int column, Datum value) {
    values[column] = value;
    nulls[column] = value == 0;
  }
  void SetStamp(int column, const Stamp& stamp) {
    values[column] = Int64GetDatum(static_cast<int64_t>(stamp.hlc.value()));
    values[column + 1] = Int32GetDatum(stamp.origin.site.value());
    nulls[column] = nulls[column + 1] = IsPending(stamp);
  }
};

bytea* ByteaOf(const uint8_t* bytes, std::size_t size) {
  return cstring_to_text_with_len(reinterpret_cast<const char*>(bytes), static_cast<int>(size));
}

Datum DatumOfDigest(const std::optional<keyless::Digest>& digest) {
  return digest ? PointerGetDatum(ByteaOf(digest->data(), digest->size())) : Datum{0};
}

// Its one byte is no digest.
bytea* ValueOfMark(HistoryMark mark) {
  const auto byte = static_cast<uint8_t>(mark);
  return ByteaOf(&byte, 1);
}

std::optional<keyless::Digest> DigestAt(const Datum* values, const bool* nulls, int column) {
  keyless::Digest digest;
  const bytea* bytes = nulls[column] ? nullptr : DatumGetByteaPP(values[column]);
  if (bytes == nullptr || VARSIZE_ANY_EXHDR(bytes) != digest.size()) {
    return std::nullopt;
  }
  memcpy(digest.data(), VARDATA_ANY(bytes), digest.size());
  return digest;
}

void InsertHistory(Oid table, Datum value, const HistoryEntry& stored) {
  const keyless::Entry& entry = stored.entry;
  const keyless::Change removal = entry.removal.value_or(keyless::Change());
  HistoryRow row;
  row.values[kOfRelation] = ObjectIdGetDatum(table);
  row.values[kOfValue] = value;
  row.values[kOfId] = UInt64GetDatum(pg_prng_uint64(&pg_global_prng_state));
  row.SetStamp(kOfTime, entry.stamp);
  row.SetStamp(kOfArrivalTime, entry.arrived);
  row.values[kOfArrivals] = Int32GetDatum(entry.arrivals);
  row.SetOrNull(kOfBefore, DatumOfDigest(removal.before));
  row.SetOrNull(kOfAfter, DatumOfDigest(removal.after));
  row.values[kOfOwn] = BoolGetDatum(removal.own);
  row.values[kOfFound] = BoolGetDatum(entry.found);
  row.SetOrNull(kOfBeforeTexts, stored.before);
  row.SetOrNull(kOfAfterTexts, stored.after);
  Relation history = OpenCatalogue(Catalogue::kRowHistory, RowExclusiveLock);
  HeapTuple tuple = heap_form_tuple(RelationGetDescr(history), row.values, row.nulls);
  CatalogTupleInsert(history, tuple);
  heap_freetuple(tuple);
  table_close(history, NoLock);
}

Stamp StampOfWriter(HeapTuple tuple) {
  const RowStamp stamp = StampOf(HeapTupleHeaderGetRawXmin(tuple->t_data));
  return StampHere(stamp, FactsOfGroup().own_site, Stamp());
}

// Calls `visit(stored, is_entry)`. With `keep`, the texts outlive the call.
template <typename F>
void ScanHistory(Oid table, const bytea* value, Snapshot snapshot, bool keep, F visit) {
  const CatalogueScan scan = ScanCatalogue(Catalogue::kRowHistory, table, value, snapshot);
  while (HeapTuple tuple = scan.Next()) {
    CHECK_FOR_INTERRUPTS();
    HistoryRow row;
    heap_deform_tuple(keep ? heap_copytuple(tuple) : tuple, scan.table->rd_att, row.values,
                      row.nulls);
    HistoryEntry stored;
    const Stamp writer = row.nulls[kOfTime] ? StampOfWriter(tuple) : Stamp();
    const bool is_entry = ParseHistory(row.values, row.nulls, writer, stored);
    memcpy(&stored.entry.place, &tuple->t_self, sizeof(ItemPointerData));
    visit(stored, is_entry);
  }
  scan.End();
}

// Returns the newest stamp among them. `value` null: all of the table.
Stamp DropEntriesOf(Oid table, const bytea* value) {
  Stamp newest;
  ScanHistory(table, value, nullptr, false, [&](const HistoryEntry& stored, bool) {
    newest = std::max(newest, stored.entry.stamp);
    DropHistory(stored.entry.place);
  });
  return newest;
}

void PutMark(Oid table, HistoryMark mark, const Stamp& stamp) {
  HistoryEntry stored;
  stored.entry.stamp = stamp;
  InsertHistory(table, PointerGetDatum(ValueOfMark(mark)), stored);
  CommandCounterIncrement();
}

// Modulo 2^64, so that a row that is gone can be taken off again.
struct RowSum {
  int64_t rows = 0;
  uint64_t sum = 0;

  void Add(const keyless::Digest& digest, int64_t count) {
    uint64_t number = 0;
    for (std::size_t i = 0; i < sizeof(number); ++i) {
      number = number << 8 | digest[i];
    }
    rows += count;
    sum += number * static_cast<uint64_t>(count);
  }
};

void AddOlderRows(Oid id, TimestampTz before, RowSum& sum) {
  Relation leaf = table_open(id, NoLock);
  TupleTableSlot* row = table_slot_create(leaf, nullptr);
  TableScanDesc scan = table_beginscan(leaf, GetActiveSnapshot(), 0, nullptr);
  RowPrinter printer(leaf);
  while (table_scan_getnextslot(scan, ForwardScanDirection, row)) {
    CHECK_FOR_INTERRUPTS();
    if (StampOf(WriterOf(row)).time < before) {
      sum.Add(printer.DigestOfRow(row), 1);
    }
  }
  printer.End();
  table_endscan(scan);
  ExecDropSingleTupleTableSlot(row);
  table_close(leaf, NoLock);
}

}  // namespace

bool HasRowHistory() {
  return OidIsValid(get_relname_relid("row_history", get_namespace_oid("pgquorum_internal", true)));
}

Stamp StampFrom(int64_t time, int site) {
  return time <= kBeforeReplication
             ? Stamp()
             : Stamp{Hlc(static_cast<uint64_t>(time)), {SiteId(static_cast<uint16_t>(site)), 1}};
}

void PutHistory(Oid table, const HistoryEntry& stored) {
  InsertHistory(table, DatumOfDigest(stored.entry.value), stored);
}

void DropHistory(uint64_t place) {
  ItemPointerData tid;
  memcpy(&tid, &place, sizeof(tid));
  if (LockEntry(Catalogue::kRowHistory, tid, LockWaitBlock)) {  // maintenance may have removed it
    Relation history = OpenCatalogue(Catalogue::kRowHistory, RowExclusiveLock);
    CatalogTupleDelete(history, &tid);
    table_close(history, NoLock);
  }
}

bool ParseHistory(const Datum* values, const bool* nulls, const Stamp& writer, HistoryEntry& out) {
  auto stamp_at = [&](int column) {
    return nulls[column]
               ? writer
               : StampFrom(DatumGetInt64(values[column]), DatumGetInt32(values[column + 1]));
  };
  const std::optional<keyless::Digest> value = DigestAt(values, nulls, kOfValue);
  keyless::Entry& entry = out.entry;
  entry.value = value.value_or(keyless::Digest());
  entry.stamp = stamp_at(kOfTime);
  entry.arrived = stamp_at(kOfArrivalTime);
  entry.arrivals = DatumGetInt32(values[kOfArrivals]);
  entry.found = DatumGetBool(values[kOfFound]);
  if (const std::optional<keyless::Digest> before = DigestAt(values, nulls, kOfBefore)) {
    entry.removal = {entry.stamp, DatumGetBool(values[kOfOwn]), before,
                     DigestAt(values, nulls, kOfAfter)};
  }
  out.before = nulls[kOfBeforeTexts] ? 0 : values[kOfBeforeTexts];
  out.after = nulls[kOfAfterTexts] ? 0 : values[kOfAfterTexts];
  return value.has_value();
}

List* ReadHistory(Oid table, const keyless::Digest* value, Snapshot snapshot) {
  List* entries = NIL;
  const bytea* bytes = value == nullptr ? nullptr : ByteaOf(value->data(), value->size());
  ScanHistory(table, bytes, snapshot, true, [&](const HistoryEntry& stored, bool is_entry) {
    if (is_entry) {
      entries = lappend(entries, new (palloc(sizeof(HistoryEntry))) HistoryEntry(stored));
    }
  });
  return entries;
}

Stamp MarkOf(Oid table, HistoryMark mark) {
  Stamp stamp;
  if (HasRowHistory()) {
    ScanHistory(table, ValueOfMark(mark), nullptr, false, [&](const HistoryEntry& stored, bool) {
      stamp = std::max(stamp, stored.entry.stamp);
    });
  }
  return stamp;
}

void RaiseMark(Oid table, HistoryMark mark, const Stamp& stamp) {
  if (MarkOf(table, mark) < stamp) {
    DropEntriesOf(table, ValueOfMark(mark));
    PutMark(table, mark, stamp);
  }
}

}  // namespace pgquorum::replication::server

// pgquorum_internal.drop_history(target regclass): whether there was more than its last call left.
PGQUORUM_FUNCTION(pgquorum_drop_history) {
  using namespace pgquorum::replication;
  const Oid table = PG_GETARG_OID(0);
  bool had_entries = false;
  server::ScanHistory(table, nullptr, nullptr, false,
                      [&](const server::HistoryEntry&, bool is_entry) { had_entries |= is_entry; });
  if (had_entries) {
    server::PutMark(table, server::HistoryMark::kSettled, server::DropEntriesOf(table, nullptr));
  }
  PG_RETURN_BOOL(had_entries);
}

// pgquorum_internal.sum_rows_before(target regclass, moment timestamptz): their number and a hash.
PGQUORUM_FUNCTION(pgquorum_sum_rows_before) {
  using namespace pgquorum::replication;
  const Oid table = PG_GETARG_OID(0);
  const TimestampTz moment = PG_GETARG_TIMESTAMPTZ(1);
  const Stamp before{Hlc(static_cast<uint64_t>(moment)), Origin()};
  List* leaves = server::LeavesOf(table, AccessShareLock);
  PushActiveSnapshot(GetLatestSnapshot());
  server::RowSum sum;
  ListCell* cell = nullptr;
  foreach (cell, leaves) {
    server::AddOlderRows(lfirst_oid(cell), moment, sum);
  }
  server::ScanHistory(table, nullptr, GetActiveSnapshot(), false,
                      [&](const server::HistoryEntry& stored, bool) {
                        sum.Add(stored.entry.value, keyless::RowsGoneSince(stored.entry, before));
                      });
  PopActiveSnapshot();
  PG_RETURN_TEXT_P(cstring_to_text(psprintf(INT64_FORMAT " " UINT64_FORMAT, sum.rows, sum.sum)));
}
