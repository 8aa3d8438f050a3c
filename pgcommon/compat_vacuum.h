// The part of compat.h about VACUUM of heap tables.
#pragma once

#include "pgcommon/compat.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/multixact.h"
#include "access/relation.h"
#include "access/visibilitymap.h"
#include "commands/vacuum.h"
#include "storage/bufmgr.h"
#include "utils/fmgroids.h"
#include "utils/rel.h"
}

namespace pgquorum::compat {

// From pg_class itself: whether the caches show an update in place yet depends on the version.
inline double StoredRowCount(Oid table) {
  ScanKeyData key;
  ScanKeyInit(&key, Anum_pg_class_oid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(table));
  Relation catalog = relation_open(RelationRelationId, AccessShareLock);
  SysScanDesc scan = systable_beginscan(catalog, ClassOidIndexId, true, nullptr, 1, &key);
  HeapTuple row = systable_getnext(scan);
  const float rows =
      row != nullptr ? reinterpret_cast<Form_pg_class>(GETSTRUCT(row))->reltuples : -1;
  systable_endscan(scan);
  relation_close(catalog, AccessShareLock);
  return rows;
}

// Sets the counts of pages in pg_class, and nothing else.
inline void UpdateHeapSize(Relation table) {
  const double rows = StoredRowCount(RelationGetRelid(table));
  const BlockNumber pages = RelationGetNumberOfBlocks(table);
  BlockNumber visible = 0;
  BlockNumber frozen = 0;
  visibilitymap_count(table, &visible, &frozen);
#if PG_VERSION_NUM >= 180000
  vac_update_relstats(table, pages, rows, visible, frozen, true, InvalidTransactionId,
                      InvalidMultiXactId, nullptr, nullptr, true);
#else
  vac_update_relstats(table, pages, rows, visible, true, InvalidTransactionId, InvalidMultiXactId,
                      nullptr, nullptr, true);
#endif
}

}  // namespace pgquorum::compat
