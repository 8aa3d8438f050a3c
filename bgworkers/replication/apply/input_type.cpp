#include "bgworkers/replication/apply/input_type.h"

extern "C" {
#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_type.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
}

namespace pgquorum::replication::server {

namespace {

bool HasUnvalidatedConstraint(Oid domain) {
  ScanKeyData key;
  ScanKeyInit(&key, Anum_pg_constraint_contypid, BTEqualStrategyNumber, F_OIDEQ,
              ObjectIdGetDatum(domain));
  Relation constraints = table_open(ConstraintRelationId, AccessShareLock);
  SysScanDesc scan =
      systable_beginscan(constraints, ConstraintTypidIndexId, true, nullptr, 1, &key);
  bool found = false;
  while (HeapTuple row = systable_getnext(scan)) {
    found = found || !reinterpret_cast<Form_pg_constraint>(GETSTRUCT(row))->convalidated;
  }
  systable_endscan(scan);
  table_close(constraints, AccessShareLock);
  return found;
}

}  // namespace

InputType InputTypeOf(const FormData_pg_attribute& column) {
  InputType input{column.atttypid, column.atttypmod};
  for (Oid type = input.type; get_typtype(type) == TYPTYPE_DOMAIN;
       type = GetSysCacheOid1(TYPEOID, Anum_pg_type_typbasetype, ObjectIdGetDatum(type))) {
    if (HasUnvalidatedConstraint(type)) {
      input.type = getBaseTypeAndTypmod(type, &input.modifier);
      break;
    }
  }
  return input;
}

}  // namespace pgquorum::replication::server
