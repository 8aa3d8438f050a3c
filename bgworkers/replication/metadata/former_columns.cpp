#include "bgworkers/replication/metadata/former_columns.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
}

#include "bgworkers/replication/metadata/table_rules.h"

namespace pgquorum::replication::server {

bool FormerColumn(Relation relation, const char* name, AttrNumber* number) {
  Oid table = get_relname_relid("former_column", get_namespace_oid("pgquorum_internal", false));
  Relation columns = table_open(table, AccessShareLock);
  ScanKeyData wanted[2];
  ScanKeyInit(&wanted[0], get_attnum(table, "relation"), BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(RulesOf(relation).root));
  ScanKeyInit(&wanted[1], get_attnum(table, "name"), BTEqualStrategyNumber, F_NAMEEQ,
              CStringGetDatum(name));
  SysScanDesc scan = systable_beginscan(columns, InvalidOid, false, nullptr, 2, wanted);
  HeapTuple row = systable_getnext(scan);
  bool found = HeapTupleIsValid(row);
  if (found) {
    bool dropped = false;
    Datum now =
        heap_getattr(row, get_attnum(table, "now_named"), RelationGetDescr(columns), &dropped);
    *number = dropped ? InvalidAttrNumber
                      : get_attnum(RelationGetRelid(relation), NameStr(*DatumGetName(now)));
  }
  systable_endscan(scan);
  table_close(columns, AccessShareLock);
  return found;
}

}  // namespace pgquorum::replication::server
