#include "bgworkers/replication/metadata/key_values.h"

#include <cstring>

extern "C" {
#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
}

namespace pgquorum::replication::server {

namespace {

// Only a superuser can create a base type.
bool IsCitext(Oid type) {
  HeapTuple tuple = SearchSysCache1(TYPEOID, ObjectIdGetDatum(type));
  if (!HeapTupleIsValid(tuple)) {
    elog(ERROR, "cache lookup failed for type %u", type);
  }
  const auto* form = reinterpret_cast<Form_pg_type>(GETSTRUCT(tuple));
  bool citext = form->typtype == TYPTYPE_BASE && strcmp(NameStr(form->typname), "citext") == 0;
  ReleaseSysCache(tuple);
  return citext;
}

}  // namespace

Datum CanonicalKeyValue(Oid type, Datum value) {
  Oid base = type < FirstGenbkiObjectId ? type : getBaseType(type);
  if (base == NUMERICOID) {
    return DirectFunctionCall1(numeric_trim_scale, value);
  }
  if (base >= FirstGenbkiObjectId && IsCitext(base)) {
    // citext folds case by the database's collation, whatever the column's is.
    return DirectFunctionCall1Coll(lower, DEFAULT_COLLATION_OID, value);
  }
  return value;
}

}  // namespace pgquorum::replication::server
