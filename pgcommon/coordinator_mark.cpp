#include "pgcommon/coordinator_mark.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_database.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/rel.h"
#include "utils/syscache.h"
}

#include <algorithm>

namespace pgquorum::sharding {
namespace {

bool HasCoordinatorMark(Datum privileges) {
  const Oid role = get_role_oid("pgquorum_coordinator", true);
  if (!OidIsValid(role)) {
    return false;
  }
  // A process without a database cannot read a TOAST table.
  if (VARATT_IS_EXTERNAL(DatumGetPointer(privileges))) {
    return true;
  }
  Oid* roles = nullptr;
  const int count = aclmembers(DatumGetAclP(privileges), &roles);
  return std::find(roles, roles + count, role) != roles + count;
}

}  // namespace

bool IsOwnDatabaseMarked() {
  HeapTuple database = SearchSysCache1(DATABASEOID, ObjectIdGetDatum(MyDatabaseId));
  if (database == nullptr) {
    return false;
  }
  bool is_null = false;
  const Datum privileges =
      SysCacheGetAttr(DATABASEOID, database, Anum_pg_database_datacl, &is_null);
  const bool marked = !is_null && HasCoordinatorMark(privileges);
  ReleaseSysCache(database);
  return marked;
}

List* MarkedDatabases() {
  List* marked = NIL;
  Relation databases = table_open(DatabaseRelationId, AccessShareLock);
  SysScanDesc scan = systable_beginscan(databases, InvalidOid, false, nullptr, 0, nullptr);
  while (HeapTuple database = systable_getnext(scan)) {
    bool is_null = false;
    const Datum privileges =
        heap_getattr(database, Anum_pg_database_datacl, databases->rd_att, &is_null);
    if (!is_null && HasCoordinatorMark(privileges)) {
      marked = lappend_oid(marked, reinterpret_cast<Form_pg_database>(GETSTRUCT(database))->oid);
    }
  }
  systable_endscan(scan);
  table_close(databases, AccessShareLock);
  return marked;
}

}  // namespace pgquorum::sharding
