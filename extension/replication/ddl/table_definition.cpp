// What our SQL functions ask about a table before and after each statement of a migration. These
// read the catalog caches, as starting a query costs more than most such statements. Only
// parts_of() takes a lock, and a table that does not exist has nothing.
#include "pgcommon/pg.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_attrdef.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/json.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
}

#include "extension/replication/ddl/result_rows.h"
#include "bgworkers/replication/metadata/row_images.h"

namespace pgquorum::replication::server {

namespace {

// One field of a cached catalog row; 0 without the row.
Datum CachedField(SysCacheIdentifier cache, Oid object, AttrNumber field) {
  HeapTuple row = SearchSysCache1(cache, ObjectIdGetDatum(object));
  if (row == nullptr) {
    return 0;
  }
  bool is_null = false;
  const Datum value = SysCacheGetAttr(cache, row, field, &is_null);
  ReleaseSysCache(row);
  return value;
}

template <typename F>
void ForEachLiveColumn(Oid table, F visit) {
  const int16 count = DatumGetInt16(CachedField(RELOID, table, Anum_pg_class_relnatts));
  for (int16 number = 1; number <= count; ++number) {
    if (HeapTuple row = SearchSysCacheAttNum(table, number)) {
      visit(*reinterpret_cast<Form_pg_attribute>(GETSTRUCT(row)));
      ReleaseSysCache(row);
    }
  }
}

// `index` decides at which end of the dependencies the object is.
template <typename F>
void ForEachDependency(Oid index, Oid catalog, Oid object, F visit) {
  const bool depends = index == DependDependerIndexId;
  ScanKeyData keys[2];
  ScanKeyInit(&keys[0], depends ? Anum_pg_depend_classid : Anum_pg_depend_refclassid,
              BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(catalog));
  ScanKeyInit(&keys[1], depends ? Anum_pg_depend_objid : Anum_pg_depend_refobjid,
              BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(object));
  Relation dependencies = table_open(DependRelationId, AccessShareLock);
  SysScanDesc scan = systable_beginscan(dependencies, index, true, nullptr, lengthof(keys), keys);
  while (HeapTuple row = systable_getnext(scan)) {
    visit(*reinterpret_cast<Form_pg_depend>(GETSTRUCT(row)));
  }
  systable_endscan(scan);
  table_close(dependencies, AccessShareLock);
}

// Calls `visit(sequence, column)` for those that a column owns or its default names, by column.
template <typename F>
void ForEachSequenceUse(Oid table, F visit) {
  ForEachDependency(DependReferenceIndexId, RelationRelationId, table, [&](const auto& part) {
    if (part.refobjsubid <= 0 ||
        (part.deptype != DEPENDENCY_AUTO && part.deptype != DEPENDENCY_INTERNAL)) {
      return;
    }
    auto consider = [&](Oid catalog, Oid object) {
      if (catalog == RelationRelationId && get_rel_relkind(object) == RELKIND_SEQUENCE) {
        visit(object, static_cast<AttrNumber>(part.refobjsubid));
      }
    };
    consider(part.classid, part.objid);
    if (part.classid == AttrDefaultRelationId) {
      ForEachDependency(DependDependerIndexId, part.classid, part.objid,
                        [&](const auto& named) { consider(named.refclassid, named.refobjid); });
    }
  });
}

}  // namespace

}  // namespace pgquorum::replication::server

// pgquorum_internal.parts_of(relation regclass)
PGQUORUM_FUNCTION(pgquorum_parts_of) {
  using namespace pgquorum::replication::server;
  const Oid table = PG_GETARG_OID(0);
  InitMaterializedSRF(fcinfo, MAT_SRF_USE_EXPECTED_DESC);
  const bool has_parts = get_rel_relkind(table) == RELKIND_PARTITIONED_TABLE;
  ListCell* cell = nullptr;
  foreach (cell, has_parts ? PartsOf(table, AccessShareLock) : list_make1_oid(table)) {
    ReturnRow(fcinfo, {ObjectIdGetDatum(lfirst_oid(cell))});
  }
  PG_RETURN_NULL();
}

// pgquorum_internal.column_names(target regclass)
PGQUORUM_FUNCTION(pgquorum_column_names) {
  StringInfo members = makeStringInfo();
  pgquorum::replication::server::ForEachLiveColumn(PG_GETARG_OID(0), [&](const auto& column) {
    appendStringInfo(members, "%s\"%d\":", members->len > 0 ? "," : "", column.attnum);
    escape_json(members, NameStr(column.attname));
  });
  return DirectFunctionCall1(jsonb_in, CStringGetDatum(psprintf("{%s}", members->data)));
}

// pgquorum_internal.merging_columns(target regclass)
PGQUORUM_FUNCTION(pgquorum_merging_columns) {
  using namespace pgquorum::replication::server;
  const Oid crdt = get_namespace_oid("crdt", false);
  StringInfo numbers = makeStringInfo();
  ForEachLiveColumn(PG_GETARG_OID(0), [&](const auto& column) {
    if (DatumGetObjectId(CachedField(TYPEOID, column.atttypid, Anum_pg_type_typnamespace)) ==
        crdt) {
      appendStringInfo(numbers, "%s%d", numbers->len > 0 ? "," : "", column.attnum);
    }
  });
  return DirectFunctionCall1(jsonb_in, CStringGetDatum(psprintf("[%s]", numbers->data)));
}

// pgquorum_internal.has_custom_types(target regclass)
PGQUORUM_FUNCTION(pgquorum_has_custom_types) {
  bool found = false;
  pgquorum::replication::server::ForEachLiveColumn(PG_GETARG_OID(0), [&](const auto& column) {
    found = found || column.atttypid >= FirstNormalObjectId;
  });
  PG_RETURN_BOOL(found);
}

// pgquorum_internal.has_checks(target regclass)
PGQUORUM_FUNCTION(pgquorum_has_checks) {
  using namespace pgquorum::replication::server;
  PG_RETURN_BOOL(DatumGetInt16(CachedField(RELOID, PG_GETARG_OID(0), Anum_pg_class_relchecks)) > 0);
}

// pgquorum_internal.sequences_of(target regclass, OUT sequence regclass, OUT column_name name)
PGQUORUM_FUNCTION(pgquorum_sequences_of) {
  using namespace pgquorum::replication::server;
  InitMaterializedSRF(fcinfo, 0);
  List* returned = NIL;
  ForEachSequenceUse(PG_GETARG_OID(0), [&](Oid sequence, AttrNumber column) {
    const char* name = get_attname(PG_GETARG_OID(0), column, true);
    if (name != nullptr && !list_member_oid(returned, sequence)) {
      returned = lappend_oid(returned, sequence);
      ReturnRow(fcinfo,
                {ObjectIdGetDatum(sequence), DirectFunctionCall1(namein, CStringGetDatum(name))});
    }
  });
  PG_RETURN_NULL();
}
