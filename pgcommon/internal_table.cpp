#include "pgcommon/internal_table.h"

extern "C" {
#include "access/genam.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "storage/bufmgr.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"
}

namespace pgquorum::pg {

Oid FindInternalTable(const char* name) {
  const Oid schema = get_namespace_oid("pgquorum_internal", true);
  return OidIsValid(schema) ? get_relname_relid(name, schema) : InvalidOid;
}

bool HasInternalRow(const char* name, RegProcedure equal, Datum value, SnapshotData* seen_by) {
  const Oid id = FindInternalTable(name);
  if (!OidIsValid(id)) {
    return false;
  }
  ScanKeyData key;
  const int keys = OidIsValid(equal) ? 1 : 0;
  if (keys > 0) {
    ScanKeyInit(&key, 1, BTEqualStrategyNumber, equal, value);
  }
  Relation table = table_open(id, AccessShareLock);
  Snapshot snapshot = RegisterSnapshot(seen_by != nullptr ? seen_by : GetLatestSnapshot());
  SysScanDesc scan = systable_beginscan(table, InvalidOid, false, snapshot, keys, &key);
  const bool found = HeapTupleIsValid(systable_getnext(scan));
  systable_endscan(scan);
  UnregisterSnapshot(snapshot);
  table_close(table, AccessShareLock);
  return found;
}

bool MayHaveInternalRow(const char* name) {
  const Oid id = FindInternalTable(name);
  Relation table = OidIsValid(id) ? try_table_open(id, AccessShareLock) : nullptr;
  if (table == nullptr) {
    return false;
  }
  const bool has_pages = RelationGetNumberOfBlocks(table) > 0;
  table_close(table, AccessShareLock);
  return has_pages;
}

}  // namespace pgquorum::pg
