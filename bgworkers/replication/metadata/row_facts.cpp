#include "bgworkers/replication/metadata/row_facts.h"

extern "C" {
#include "access/commit_ts.h"
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/stratnum.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/pg_inherits.h"
#include "common/hashfn.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "replication/origin.h"
#include "storage/lmgr.h"
#include "storage/sinval.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

#include <cstdio>
#include <cstring>
#include <string_view>
#include <utility>

#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/metadata/key_values.h"
#include "bgworkers/replication/metadata/table_key.h"
#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

namespace {

constexpr Size kUsualKeyBytes = 32;

// Site of an origin, zero for local writes and for those of foreign origins: what another
// subscription brings in counts as this site's.
uint16_t SiteOfOrigin(RepOriginId origin) {
  static struct {
    RepOriginId origin;
    uint16_t site;
  } cache[64];
  static int cached = 0;
  if (origin == InvalidRepOriginId || origin == DoNotReplicateId) {
    return 0;
  }
  for (int i = 0; i < cached; ++i) {
    if (cache[i].origin == origin) {
      return cache[i].site;
    }
  }
  char* name = nullptr;
  unsigned database = 0;
  unsigned site = 0;
  if (!replorigin_by_oid(origin, true, &name) ||
      sscanf(name, "pgquorum_%u_%u", &database, &site) != 2 || database != MyDatabaseId) {
    site = 0;
  }
  if (cached < static_cast<int>(lengthof(cache))) {
    cache[cached++] = {origin, static_cast<uint16_t>(site)};
  }
  return static_cast<uint16_t>(site);
}

// Of a transaction without a site's origin; zero: it ran here. One whose commit time is known is
// less than 2^31 ids old, so an end that is older than that lies before it.
uint16_t ForebearOf(TransactionId writer) {
  const GroupFacts& group = FactsOfGroup();
  for (int i = 0; i < group.forebear_count; ++i) {
    FullTransactionId end = group.forebears[i].end;
    if (TransactionIdPrecedes(writer, XidFromFullTransactionId(end)) &&
        ReadNextFullTransactionId().value - end.value < uint64_t{1} << 31) {
      return group.forebears[i].site;
    }
  }
  return 0;
}

// Copied into the current memory context, or null.
HeapTuple FetchTombstone(Oid relation, bytea* key) {
  return FindEntry(Catalogue::kTombstone, relation, key).tuple;
}

// What is passed by value stands in `word` with its highest byte first: rows that are neighbours in
// their table's index are so in those of the catalogue.
std::string_view BytesOfValue(Form_pg_attribute column, Datum value, uint64_t& word) {
  if (column->attbyval) {
    word = pg_hton64(AsStored(column, value));
    return {reinterpret_cast<const char*>(&word), sizeof(word)};
  }
  if (column->attlen == -1) {
    value = CanonicalKeyValue(column->atttypid, value);
    auto* data = reinterpret_cast<varlena*>(PG_DETOAST_DATUM_PACKED(value));
    return {VARDATA_ANY(data), VARSIZE_ANY_EXHDR(data)};
  }
  const char* data = DatumGetPointer(value);
  return {data, column->attlen == -2 ? strlen(data) : static_cast<std::size_t>(column->attlen)};
}

}  // namespace

bool Key::Has(AttrNumber column) const {
  for (int i = 0; i < count; ++i) {
    if (columns[i] == column) {
      return true;
    }
  }
  return false;
}

bool IsRegistered(Oid relation) {
  CatalogueScan scan = ScanCatalogue(Catalogue::kReplicatedTable, relation, nullptr);
  bool found = scan.Next() != nullptr;
  scan.End();
  return found;
}

Key KeyOf(Relation relation) {
  Key key = {};
  key.index = KeyIndexOf(relation);
  if (!OidIsValid(key.index)) {
    return key;
  }
  // An index keeps its columns, and its oid is not another's before a catalogue has changed.
  static Key last = {};
  static uint64_t invalidations = 0;
  if (last.index == key.index && invalidations == SharedInvalidMessageCounter) {
    return last;
  }
  // The table's lock keeps its key there: the index needs none of its own for this.
  Relation index = RelationIdGetRelation(key.index);
  if (index == nullptr) {
    elog(ERROR, "could not open index with OID %u", key.index);
  }
  key.count = index->rd_index->indnkeyatts;
  for (int i = 0; i < key.count; ++i) {
    key.columns[i] = index->rd_index->indkey.values[i];
  }
  RelationClose(index);
  last = key;
  invalidations = SharedInvalidMessageCounter;
  return key;
}

// Only types whose equal values have equal bytes, or a canonical form, are admitted as keys.
bytea* KeyBytes(Relation relation, const Key& key, const Datum* values) {
  auto* bytes = static_cast<bytea*>(palloc(kUsualKeyBytes));
  Size size = VARHDRSZ;
  for (int i = 0; i < key.count; ++i) {
    int place = key.columns[i] - 1;
    uint64_t word = 0;
    std::string_view value =
        BytesOfValue(TupleDescAttr(RelationGetDescr(relation), place), values[place], word);
    auto length = static_cast<uint32_t>(value.size());
    Size at = std::exchange(size, size + sizeof(length) + length);
    bytes = size > kUsualKeyBytes ? static_cast<bytea*>(repalloc(bytes, size)) : bytes;
    memcpy(reinterpret_cast<char*>(bytes) + at, &length, sizeof(length));
    memcpy(reinterpret_cast<char*>(bytes) + at + sizeof(length), value.data(), length);
  }
  SET_VARSIZE(bytes, size);
  return bytes;
}

Datum* KeyValuesOf(Relation relation, const Key& key, HeapTuple tuple) {
  TupleDesc descriptor = RelationGetDescr(relation);
  auto* values = static_cast<Datum*>(palloc(sizeof(Datum) * static_cast<Size>(descriptor->natts)));
  for (int i = 0; i < key.count; ++i) {
    bool is_null = false;
    values[key.columns[i] - 1] = heap_getattr(tuple, key.columns[i], descriptor, &is_null);
    if (is_null) {
      return nullptr;
    }
  }
  return values;
}

bytea* KeyBytes(Relation relation, const Key& key, HeapTuple tuple) {
  const Datum* values = KeyValuesOf(relation, key, tuple);
  if (values == nullptr) {
    ereport(ERROR, (errcode(ERRCODE_NOT_NULL_VIOLATION),
                    errmsg("null value in the key of replicated table \"%s\"",
                           RelationGetRelationName(relation))));
  }
  return KeyBytes(relation, key, values);
}

namespace {

Datum KeyValue(Form_pg_attribute column, const char* data, uint32_t size) {
  if (column->attbyval) {
    uint64_t word = 0;
    memcpy(&word, data, Min(size, sizeof(word)));
    return pg_ntoh64(word);
  }
  int header = column->attlen == -1 ? VARHDRSZ : 0;
  auto* copy = static_cast<char*>(palloc0(size + static_cast<Size>(header) + 1));
  memcpy(copy + header, data, size);
  if (header != 0) {
    SET_VARSIZE(copy, static_cast<int>(size) + header);
  }
  return PointerGetDatum(copy);
}

bool FindIn(Relation leaf, const bytea* bytes, Snapshot snapshot, TupleTableSlot* row) {
  Key key = KeyOf(leaf);
  auto* values = static_cast<Datum*>(
      palloc0(sizeof(Datum) * static_cast<Size>(RelationGetDescr(leaf)->natts)));
  KeyValues(leaf, key, bytes, values);
  bool found = FindByKey(leaf, key, values, snapshot, AccessShareLock, row);
  if (found) {
    ExecMaterializeSlot(row);
  }
  return found;
}

}  // namespace

void KeyValues(Relation relation, const Key& key, const bytea* bytes, Datum* values) {
  const char* data = VARDATA_ANY(bytes);
  std::size_t size = VARSIZE_ANY_EXHDR(bytes);
  std::size_t at = 0;
  int found = 0;
  for (uint32_t length = 0; found < key.count && at + sizeof(length) <= size; ++found) {
    memcpy(&length, data + at, sizeof(length));
    at += sizeof(length);
    if (length > size - at) {
      break;
    }
    Form_pg_attribute column = TupleDescAttr(RelationGetDescr(relation), key.columns[found] - 1);
    values[key.columns[found] - 1] = KeyValue(column, data + at, length);
    at += length;
  }
  if (found != key.count || at != size) {
    ereport(ERROR, (errcode(ERRCODE_DATA_CORRUPTED),
                    errmsg("the key in the row metadata does not match the key of table \"%s\"",
                           RelationGetRelationName(relation))));
  }
}

bool FindByKey(Relation leaf, const Key& key, const Datum* values, Snapshot snapshot, LOCKMODE lock,
               TupleTableSlot* row) {
  Relation index = index_open(key.index, lock);
  ScanKeyData scan_keys[INDEX_MAX_KEYS];
  for (int i = 0; i < key.count; ++i) {
    Oid type = index->rd_opcintype[i];
    Oid equal = get_opfamily_member(index->rd_opfamily[i], type, type, BTEqualStrategyNumber);
    ScanKeyInit(&scan_keys[i], static_cast<AttrNumber>(i + 1), BTEqualStrategyNumber,
                get_opcode(equal), values[key.columns[i] - 1]);
    scan_keys[i].sk_collation = index->rd_indcollation[i];
  }
  IndexScanDesc scan = compat::BeginIndexScan(leaf, index, snapshot, key.count);
  index_rescan(scan, scan_keys, key.count, nullptr, 0);
  bool found = index_getnext_slot(scan, ForwardScanDirection, row);
  index_endscan(scan);
  index_close(index, NoLock);
  return found;
}

bool LockByKey(Relation leaf, const Key& key, LockTupleMode mode, TupleTableSlot* wanted,
               TupleTableSlot* row) {
  for (TM_Result result = TM_Updated; result != TM_Ok;) {
    CHECK_FOR_INTERRUPTS();
    SnapshotData dirty;
    InitDirtySnapshot(dirty);
    if (!FindByKey(leaf, key, wanted->tts_values, &dirty, RowExclusiveLock, row)) {
      return false;
    }
    const TransactionId writer = TransactionIdIsValid(dirty.xmin) ? dirty.xmin : dirty.xmax;
    ItemPointerData place = row->tts_tid;
    if (TransactionIdIsValid(writer)) {
      ExecClearTuple(row);
      XactLockTableWait(writer, nullptr, nullptr, XLTW_None);
      continue;
    }
    TM_FailureData failure;
    PushActiveSnapshot(GetLatestSnapshot());
    result = table_tuple_lock(leaf, &place, GetActiveSnapshot(), row, GetCurrentCommandId(false),
                              mode, LockWaitBlock, 0, &failure);
    PopActiveSnapshot();
    if (result != TM_Ok && result != TM_Updated && result != TM_Deleted) {
      elog(ERROR, "unexpected result %d of locking a row", result);
    }
  }
  return true;
}

bool FindRow(Relation table, const bytea* key, Snapshot snapshot, Relation* leaf,
             TupleTableSlot** row) {
  // How many there are is known to the catalogue only: a key has no partition of its own any more
  // when that was dropped.
  List* parts = table->rd_rel->relkind == RELKIND_PARTITIONED_TABLE
                    ? find_all_inheritors(RelationGetRelid(table), AccessShareLock, nullptr)
                    : list_make1_oid(RelationGetRelid(table));
  ListCell* cell = nullptr;
  foreach (cell, parts) {
    if (get_rel_relkind(lfirst_oid(cell)) == RELKIND_PARTITIONED_TABLE) {
      continue;
    }
    *leaf = table_open(lfirst_oid(cell), AccessShareLock);
    *row = table_slot_create(*leaf, nullptr);
    if (FindIn(*leaf, key, snapshot, *row)) {
      return true;
    }
    ExecDropSingleTupleTableSlot(*row);
    table_close(*leaf, NoLock);
  }
  *leaf = nullptr;
  *row = nullptr;
  return false;
}

RowStamp StampOf(TransactionId writer) {
  RowStamp stamp = {};
  if (TransactionIdIsNormal(writer)) {
    stamp.own_transaction = TransactionIdIsCurrentTransactionId(writer);
    RepOriginId origin = InvalidRepOriginId;
    if (!stamp.own_transaction && TransactionIdGetCommitTsData(writer, &stamp.time, &origin)) {
      stamp.site = SiteOfOrigin(origin);
      stamp.site = stamp.site == 0 ? ForebearOf(writer) : stamp.site;
      // Rows of a schema change are the same at all sites, and older than every later write.
      stamp.time = stamp.time <= kBeforeReplication || origin == DoNotReplicateId ? 0 : stamp.time;
    }
  }
  return stamp;
}

TransactionId WriterOf(TupleTableSlot* row) {
  bool is_null = false;
  return DatumGetTransactionId(slot_getsysattr(row, MinTransactionIdAttributeNumber, &is_null));
}

bool FindTombstone(Oid relation, bytea* key, RowStamp* stamp) {
  HeapTuple tuple = FetchTombstone(relation, key);
  if (tuple != nullptr) {
    *stamp = StampOf(HeapTupleHeaderGetRawXmin(tuple->t_data));
    heap_freetuple(tuple);
  }
  return tuple != nullptr;
}

void PutTombstone(Oid relation, bytea* key, uint16_t own_site, const Stamp& stamp) {
  HeapTuple old = FetchTombstone(relation, key);
  while (old != nullptr && !LockEntry(Catalogue::kTombstone, old->t_self, LockWaitBlock)) {
    old = FetchTombstone(relation, key);  // upkeep may have forgotten it just now
  }
  if (old != nullptr && stamp &&
      StampHere(StampOf(HeapTupleHeaderGetRawXmin(old->t_data)), own_site, stamp) > stamp) {
    ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                    errmsg("a row of table \"%s\" was deleted by two sites' workers at once",
                           get_rel_name(relation))));
  }
  // Also a new version of the same: it is the version's transaction that is the stamp.
  if (old == nullptr ||
      !TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetRawXmin(old->t_data))) {
    Datum values[] = {ObjectIdGetDatum(relation), PointerGetDatum(key)};
    PutEntry(Catalogue::kTombstone, relation, old == nullptr ? nullptr : &old->t_self, values);
  }
}

uint64_t KeyHash(const bytea* key) {
  return hash_bytes_extended(reinterpret_cast<const unsigned char*>(VARDATA_ANY(key)),
                             static_cast<int>(VARSIZE_ANY_EXHDR(key)), 0);
}

Stamp StampHere(const RowStamp& stamp, uint16_t own_site, const Stamp& own_transaction) {
  if (stamp.own_transaction) {
    return own_transaction;
  }
  if (stamp.time <= 0) {
    return Stamp();
  }
  uint16_t site = stamp.site == 0 ? own_site : stamp.site;
  return {Hlc(static_cast<uint64_t>(stamp.time)), {SiteId(site), 1}};
}

void OriginName(uint16_t site, char* out, std::size_t size) {
  snprintf(out, size, "pgquorum_%u_%u", MyDatabaseId, site);
}

bool ClockIsPast(TimestampTz time) {
  return GetCurrentTimestamp() > time;
}

namespace {

// Of the function's argument, which is often that of its last call.
const RowStamp& CachedStamp(FunctionCallInfo fcinfo) {
  struct Cached {
    TransactionId writer;
    RowStamp stamp;
  };
  if (fcinfo->flinfo->fn_extra == nullptr) {
    fcinfo->flinfo->fn_extra = MemoryContextAllocZero(fcinfo->flinfo->fn_mcxt, sizeof(Cached));
  }
  auto* cached = static_cast<Cached*>(fcinfo->flinfo->fn_extra);
  TransactionId writer = PG_GETARG_TRANSACTIONID(0);
  if (cached->writer != writer) {
    *cached = {writer, StampOf(writer)};
    cached->stamp.site = cached->stamp.site == 0 ? FactsOfGroup().own_site : cached->stamp.site;
  }
  return cached->stamp;
}

}  // namespace

}  // namespace pgquorum::replication::server

// StampOf() for SQL, with this site's number in place of zero.
PGQUORUM_FUNCTION(pgquorum_stamp_of) {
  using namespace pgquorum::replication::server;
  RowStamp stamp = StampOf(PG_GETARG_TRANSACTIONID(0));
  Datum values[] = {Int64GetDatum(stamp.time),
                    Int32GetDatum(stamp.site == 0 ? FactsOfGroup().own_site : stamp.site)};
  bool nulls[lengthof(values)] = {};
  TupleDesc descriptor = nullptr;
  get_call_result_type(fcinfo, nullptr, &descriptor);
  return HeapTupleGetDatum(heap_form_tuple(BlessTupleDesc(descriptor), values, nulls));
}

// The same in two parts, for a query over many rows.
PGQUORUM_FUNCTION(pgquorum_commit_time_of) {
  PG_RETURN_INT64(pgquorum::replication::server::CachedStamp(fcinfo).time);
}

PGQUORUM_FUNCTION(pgquorum_commit_site_of) {
  PG_RETURN_INT32(pgquorum::replication::server::CachedStamp(fcinfo).site);
}
