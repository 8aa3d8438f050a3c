#include "bgworkers/replication/apply/adjusted_rows.h"

extern "C" {
#include "access/genam.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "storage/bufmgr.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
}

#include "bgworkers/replication/metadata/catalogue.h"
#include "bgworkers/replication/table_owner.h"

namespace pgquorum::replication::server {

namespace {

constexpr AttrNumber kReferenceColumn = 3;

// Of a catalog whose first columns are a table and the key of a row.
List* ListRows(const char* catalog, const char* index, int count, ScanKey keys) {
  List* rows = NIL;
  ForEachEntry(catalog, index, count, keys, [&](Relation entries, HeapTuple tuple) {
    const Entry entry = CopyEntry(entries, tuple);
    auto* row = static_cast<ListedRow*>(palloc(sizeof(ListedRow)));
    *row = {DatumGetObjectId(entry.values[0]), DatumGetByteaP(entry.values[1])};
    rows = lappend(rows, row);
  });
  return rows;
}

}  // namespace

Oid CatalogNamed(const char* name) {
  return get_relname_relid(name, get_namespace_oid("pgquorum_internal", false));
}

bool CanAdjustRows() {
  return OidIsValid(CatalogNamed("adjusted_row"));
}

// An entry is replaced, not kept: maintenance may be removing it as outdated.
void NoteAdjusted(Oid table, bytea* key, int64_t reference) {
  Oid types[] = {OIDOID, BYTEAOID, INT8OID};
  Datum values[] = {ObjectIdGetDatum(table), PointerGetDatum(key), Int64GetDatum(reference)};
  if (CanAdjustRows()) {
    RunOnCatalog(
        "DELETE FROM pgquorum_internal.adjusted_row"
        " WHERE relation = $1 AND key = $2 AND reference = $3;"
        "INSERT INTO pgquorum_internal.adjusted_row VALUES ($1, $2, $3)",
        lengthof(types), types, values);
  }
}

void ForgetAdjusted(Oid table, bytea* key) {
  Oid types[] = {OIDOID, BYTEAOID};
  Datum values[] = {ObjectIdGetDatum(table), PointerGetDatum(key)};
  if (CatalogMayHaveRows("adjusted_row")) {
    RunOnCatalog("DELETE FROM pgquorum_internal.adjusted_row WHERE relation = $1 AND key = $2",
                 lengthof(types), types, values);
  }
}

List* RowsThatCleared(int64_t reference) {
  ScanKeyData key;
  ScanKeyInit(&key, kReferenceColumn, BTEqualStrategyNumber, F_INT8EQ, Int64GetDatum(reference));
  return ListRows("adjusted_row", "adjusted_row_reference", 1, &key);
}

List* DisplacedRowsOf(Oid table, const bytea* key) {
  ScanKeyData keys[2];
  ScanKeyInit(&keys[0], 1, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(table));
  ScanKeyInit(&keys[1], 2, BTEqualStrategyNumber, F_BYTEAEQ, PointerGetDatum(key));
  return ListRows("displaced_row", "displaced_row_pkey", key == nullptr ? 1 : 2, keys);
}

bool CatalogMayHaveRows(const char* name) {
  const Oid id = CatalogNamed(name);
  if (!OidIsValid(id)) {
    return false;
  }
  Relation catalog = table_open(id, AccessShareLock);
  const bool has_pages = RelationGetNumberOfBlocks(catalog) > 0;
  table_close(catalog, AccessShareLock);
  return has_pages;
}

void RunOnCatalog(const char* statement, int count, Oid* types, Datum* values) {
  SavedUser caller = SwitchToSuperuser();
  PushActiveSnapshot(GetTransactionSnapshot());
  if (SPI_connect() != SPI_OK_CONNECT) {
    elog(ERROR, "SPI_connect failed");
  }
  SPI_execute_with_args(statement, count, types, values, nullptr, false, 0);
  SPI_finish();
  PopActiveSnapshot();
  RestoreUser(caller);
}

}  // namespace pgquorum::replication::server
