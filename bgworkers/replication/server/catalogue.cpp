#include "bgworkers/replication/server/catalogue.h"

extern "C" {
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
}

#include "bgworkers/replication/server/spool_state.h"

namespace pgquorum::replication::server {

namespace {

constexpr int kMostEntryColumns = 5;
constexpr int kRememberedTables = 64;
// Where entries come and go, finding out that there are none must not cost more than it saves.
constexpr int kQuestionsForALook = 256;

// In the order of Catalogue.
struct {
  const char* name;
  Oid table = InvalidOid;
} g_catalogues[] = {{"tombstone"}, {"row_state"}, {"replicated_table"}, {"replication_group"}};

void ForgetCatalogue(Datum, Oid relation) {
  for (auto& catalogue : g_catalogues) {
    if (!OidIsValid(relation) || relation == catalogue.table) {
      catalogue.table = InvalidOid;
    }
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
  entries.index = index_open(RelationGetPrimaryKeyIndex(entries.table), AccessShareLock);
  entries.slot = table_slot_create(entries.table, nullptr);
  if (snapshot == nullptr) {
    snapshot = entries.latest = RegisterSnapshot(GetLatestSnapshot());
  }
  ScanKeyData keys[2];
  ScanKeyInit(&keys[0], 1, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(relation));
  ScanKeyInit(&keys[1], 2, BTEqualStrategyNumber, F_BYTEAEQ, PointerGetDatum(key));
  const int count = key == nullptr ? 1 : 2;
  entries.scan = index_beginscan(entries.table, entries.index, snapshot, count, 0);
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
