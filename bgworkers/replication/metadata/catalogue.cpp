#include "bgworkers/replication/metadata/catalogue.h"

extern "C" {
#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "commands/trigger.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "storage/smgr.h"
#include "utils/array.h"
#include "utils/datum.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/metadata/entry_hints.h"
#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kRememberedTables = 64;
// Where entries come and go, finding out that there are none must not cost more than it saves.
constexpr int kQuestionsForALook = 256;

// In the order of Catalogue.
struct {
  const char* name;
  Oid table = InvalidOid;
} g_catalogues[] = {
    {"tombstone"}, {"row_state"}, {"replicated_table"}, {"replication_group"}, {"row_history"}};

void ForgetCatalogue(Datum, Oid relation) {
  for (auto& catalogue : g_catalogues) {
    if (!OidIsValid(relation) || relation == catalogue.table) {
      catalogue.table = InvalidOid;
    }
  }
}

void ReadForebears(ArrayType* sites, ArrayType* ends, GroupFacts& facts) {
  facts.forebear_count = ArrayGetNItems(ARR_NDIM(sites), ARR_DIMS(sites));
  if (facts.forebear_count == 0) {
    return;
  }
  facts.forebears = static_cast<GroupFacts::Forebear*>(MemoryContextAlloc(
      TopMemoryContext, sizeof(GroupFacts::Forebear) * static_cast<Size>(facts.forebear_count)));
  for (int i = 0; i < facts.forebear_count; ++i) {
    facts.forebears[i] = {
        static_cast<uint16_t>(reinterpret_cast<const int32*>(ARR_DATA_PTR(sites))[i]),
        FullTransactionIdFromU64(reinterpret_cast<const uint64*>(ARR_DATA_PTR(ends))[i])};
  }
}

GroupFacts ReadGroup(Relation groups, HeapTuple group) {
  bool is_null = false;
  auto column = [&](const char* name) {
    return heap_getattr(group, get_attnum(RelationGetRelid(groups), name), groups->rd_att,
                        &is_null);
  };
  GroupFacts facts;
  facts.write_quorum = DatumGetInt32(column("write_quorum"));
  facts.own_site = static_cast<uint16_t>(DatumGetInt32(column("site_id")));
  facts.takes_writes = DatumGetBool(column("takes_writes"));
  ReadForebears(DatumGetArrayTypeP(column("forebears")),
                DatumGetArrayTypeP(column("forebear_ends")), facts);
  Datum writers = column("writers_before");
  if (is_null) {
    return facts;
  }
  facts.stable_line = DatumGetTimestampTz(column("deletions_forgotten_before")) - 1;
  ArrayIterator sites = array_create_iterator(DatumGetArrayTypeP(writers), 0, nullptr);
  MemoryContext before = MemoryContextSwitchTo(TopMemoryContext);
  for (Datum site = 0; array_iterate(sites, &site, &is_null);) {
    facts.writers = lappend_int(facts.writers, DatumGetInt32(site));
  }
  MemoryContextSwitchTo(before);
  return facts;
}

}  // namespace

Relation OpenCatalogue(Catalogue catalogue, LOCKMODE lock) {
  static bool listening = false;
  if (!listening) {
    CacheRegisterRelcacheCallback(ForgetCatalogue, 0);
    listening = true;
  }
  auto& known = g_catalogues[static_cast<int>(catalogue)];
  if (!OidIsValid(known.table)) {
    known.table = get_relname_relid(known.name, get_namespace_oid("pgquorum_internal", false));
  }
  if (!OidIsValid(known.table)) {
    ereport(ERROR, (errcode(ERRCODE_UNDEFINED_TABLE),
                    errmsg("table \"pgquorum_internal.%s\" is missing", known.name),
                    errhint("Install the extension pgquorum again.")));
  }
  return table_open(known.table, lock);
}

CatalogueScan ScanCatalogue(Catalogue catalogue, Oid relation, const bytea* key,
                            Snapshot snapshot) {
  CatalogueScan entries = {};
  entries.table = OpenCatalogue(catalogue, AccessShareLock);
  entries.index = index_open(compat::PrimaryKeyIndex(entries.table), AccessShareLock);
  entries.slot = table_slot_create(entries.table, nullptr);
  if (snapshot == nullptr) {
    snapshot = entries.latest = RegisterSnapshot(GetLatestSnapshot());
  }
  ScanKeyData keys[2];
  ScanKeyInit(&keys[0], 1, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(relation));
  ScanKeyInit(&keys[1], 2, BTEqualStrategyNumber, F_BYTEAEQ, PointerGetDatum(key));
  const int count = key == nullptr ? 1 : 2;
  entries.scan = compat::BeginIndexScan(entries.table, entries.index, snapshot, count);
  index_rescan(entries.scan, keys, count, nullptr, 0);
  return entries;
}

HeapTuple CatalogueScan::Next() const {
  return index_getnext_slot(scan, ForwardScanDirection, slot)
             ? ExecFetchSlotHeapTuple(slot, false, nullptr)
             : nullptr;
}

void CatalogueScan::End() const {
  ExecDropSingleTupleTableSlot(slot);
  index_endscan(scan);
  UnregisterSnapshot(latest);
  index_close(index, NoLock);
  table_close(table, NoLock);
}

namespace {

// Many tables have no deletion and nothing kept, and every insert would search for it. True: no
// entry for a row of `relation` is committed by now. False: there may be one.
//
// An entry is counted after it is in the index and before it is committed. So while the count is
// what it was before a look that found none, none has been committed.
bool HasNothingOf(Catalogue catalogue, Oid relation) {
  static struct {
    Oid empty;  // the relation that had none
    uint64_t entries_put;
    int questions;
  } looks[lengthof(g_catalogues)][kRememberedTables];
  auto& look = looks[static_cast<int>(catalogue)][relation % kRememberedTables];
  const uint64_t entries_put = EntriesPut(relation);
  if (look.empty == relation && look.entries_put == entries_put) {
    return true;
  }
  if (++look.questions >= kQuestionsForALook) {
    CatalogueScan entries = ScanCatalogue(catalogue, relation, nullptr, SnapshotAny);
    bool none = index_getnext_tid(entries.scan, ForwardScanDirection) == nullptr;
    entries.End();
    look = {none ? relation : InvalidOid, entries_put, 0};
  }
  return false;
}

uint64_t HashOf(Catalogue catalogue, Oid relation, const bytea* key) {
  uint64_t seed = (uint64_t{MyDatabaseId} << 32 | relation) * 2 + static_cast<uint64_t>(catalogue);
  return hash_bytes_extended(reinterpret_cast<const unsigned char*>(VARDATA_ANY(key)),
                             static_cast<int>(VARSIZE_ANY_EXHDR(key)), seed);
}

// The size that was seen last is forgotten when the table is truncated (as in visibilitymap.c).
bool HasBlock(Relation table, BlockNumber block) {
  BlockNumber seen = RelationGetSmgr(table)->smgr_cached_nblocks[MAIN_FORKNUM];
  return (seen != InvalidBlockNumber && block < seen) || block < RelationGetNumberOfBlocks(table);
}

// Whatever lives there now.
Entry EntryAt(Catalogue catalogue, ItemPointerData place) {
  Entry entry = {};
  if (!ItemPointerIsValid(&place)) {
    return entry;
  }
  Relation table = OpenCatalogue(catalogue, AccessShareLock);
  HeapTupleData tuple = {};
  tuple.t_self = place;
  Buffer buffer = InvalidBuffer;
  if (HasBlock(table, ItemPointerGetBlockNumber(&place)) &&
      heap_fetch(table, SnapshotSelf, &tuple, &buffer, false)) {
    entry = CopyEntry(table, &tuple);
    ReleaseBuffer(buffer);
  }
  table_close(table, NoLock);
  return entry;
}

}  // namespace

Entry CopyEntry(Relation table, HeapTuple tuple) {
  Entry entry = {heap_copytuple(tuple), {}};
  bool is_null = false;
  for (int i = 0; tuple != nullptr && i < Min(table->rd_att->natts, kMostEntryColumns); ++i) {
    entry.values[i] = heap_getattr(entry.tuple, i + 1, table->rd_att, &is_null);
  }
  return entry;
}

Entry FindEntry(Catalogue catalogue, Oid relation, const bytea* key, Snapshot snapshot) {
  if (snapshot == nullptr && HasNothingOf(catalogue, relation)) {
    return {};
  }
  const uint64_t hash = HashOf(catalogue, relation, key);
  Entry entry = snapshot == nullptr ? EntryAt(catalogue, HintedPlace(hash)) : Entry{};
  if (entry.tuple != nullptr && DatumGetObjectId(entry.values[0]) == relation &&
      datum_image_eq(entry.values[1], PointerGetDatum(key), false, -1)) {
    return entry;  // the primary key lets only one live
  }
  CatalogueScan scan = ScanCatalogue(catalogue, relation, key, snapshot);
  entry = CopyEntry(scan.table, scan.Next());
  scan.End();
  if (entry.tuple != nullptr && snapshot == nullptr) {
    HintPlace(hash, entry.tuple->t_self);
  }
  return entry;
}

bool LockEntry(Catalogue catalogue, ItemPointerData place, LockWaitPolicy waiting) {
  CHECK_FOR_INTERRUPTS();
  Relation table = OpenCatalogue(catalogue, RowExclusiveLock);
  TupleTableSlot* slot = table_slot_create(table, nullptr);
  TM_FailureData failure;
  TM_Result result =
      table_tuple_lock(table, &place, GetLatestSnapshot(), slot, GetCurrentCommandId(false),
                       LockTupleNoKeyExclusive, waiting, 0, &failure);
  ExecDropSingleTupleTableSlot(slot);
  table_close(table, NoLock);
  return result == TM_Ok;
}

void PutEntry(Catalogue catalogue, Oid relation, const ItemPointerData* old, Datum* values) {
  Relation table = OpenCatalogue(catalogue, RowExclusiveLock);
  bool nulls[kMostEntryColumns] = {};
  HeapTuple tuple = heap_form_tuple(RelationGetDescr(table), values, nulls);
  if (old == nullptr) {
    CatalogTupleInsert(table, tuple);
  } else {
    ItemPointerData place = *old;
    CatalogTupleUpdate(table, &place, tuple);
  }
  CountEntryPut(relation);
  // An entry that was replaced is searched in the index once, for that prunes its page.
  HintPlace(HashOf(catalogue, relation, DatumGetByteaPP(values[1])),
            old == nullptr ? tuple->t_self : ItemPointerData{});
  heap_freetuple(tuple);
  table_close(table, NoLock);
  CommandCounterIncrement();
}

// Whoever writes the table makes all sessions forget it (pgquorum_catalogue_has_changed).
const GroupFacts& FactsOfGroup() {
  static GroupFacts facts;
  static bool read = false;
  AcceptInvalidationMessages();
  if (read && OidIsValid(g_catalogues[static_cast<int>(Catalogue::kGroup)].table)) {
    return facts;
  }
  read = false;
  list_free(facts.writers);
  if (facts.forebears != nullptr) {
    pfree(facts.forebears);
  }
  facts = GroupFacts();
  Relation groups = OpenCatalogue(Catalogue::kGroup, AccessShareLock);
  Snapshot snapshot = RegisterSnapshot(GetLatestSnapshot());
  SysScanDesc scan = systable_beginscan(groups, InvalidOid, false, snapshot, 0, nullptr);
  if (HeapTuple group = systable_getnext(scan)) {
    facts = ReadGroup(groups, group);
  }
  systable_endscan(scan);
  UnregisterSnapshot(snapshot);
  table_close(groups, AccessShareLock);
  read = true;
  return facts;
}

}  // namespace pgquorum::replication::server

// The trigger of tables whose content sessions remember: they read it anew once this commits.
PGQUORUM_FUNCTION(pgquorum_catalogue_has_changed) {
  if (!CALLED_AS_TRIGGER(fcinfo)) {
    ereport(ERROR, (errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
                    errmsg("catalogue_has_changed() is a trigger function")));
  }
  CacheInvalidateRelcache(reinterpret_cast<TriggerData*>(fcinfo->context)->tg_relation);
  return PointerGetDatum(nullptr);
}
