// Reads the latest rows of a table in pgquorum_internal, without SQL.
#pragma once

#include "extension/sharding/catalog.h"

extern "C" {
#include "access/genam.h"
}

namespace pgquorum::sharding {

// The leading columns of these tables are not null.
template <typename F>
void ForEachRow(const char* name, F visit) {
  const Oid id = InternalTable(name);
  if (!OidIsValid(id)) {
    return;
  }
  Relation table = table_open(id, AccessShareLock);
  auto* values = NewArray<Datum>(table->rd_att->natts);
  auto* nulls = NewArray<bool>(table->rd_att->natts);
  SysScanDesc scan = systable_beginscan(table, InvalidOid, false, nullptr, 0, nullptr);
  while (HeapTuple tuple = systable_getnext(scan)) {
    heap_deform_tuple(tuple, table->rd_att, values, nulls);
    visit(values);
  }
  systable_endscan(scan);
  table_close(table, AccessShareLock);
}

}  // namespace pgquorum::sharding
