// The library may be newer than the SQL objects of a database.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_extension.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/rel.h"
}

#include <string_view>

namespace pgquorum::pg {

// Of the extension in this database, in the caller's memory; empty without it. Needs a transaction.
inline std::string_view InstalledVersion() {
  Relation extensions = table_open(ExtensionRelationId, AccessShareLock);
  ScanKeyData name;
  ScanKeyInit(&name, Anum_pg_extension_extname, BTEqualStrategyNumber, F_NAMEEQ,
              CStringGetDatum("pgquorum"));
  SysScanDesc scan = systable_beginscan(extensions, ExtensionNameIndexId, true, nullptr, 1, &name);
  HeapTuple row = systable_getnext(scan);
  const char* version = "";
  if (HeapTupleIsValid(row)) {
    bool is_null = false;
    const Datum value =
        heap_getattr(row, Anum_pg_extension_extversion, RelationGetDescr(extensions), &is_null);
    version = is_null ? "" : TextDatumGetCString(value);
  }
  systable_endscan(scan);
  table_close(extensions, AccessShareLock);
  return version;
}

}  // namespace pgquorum::pg
