// Key types whose equal values can have different bytes. Row metadata is found by a key's bytes, so
// each value needs one canonical form.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "catalog/pg_attribute.h"
}

namespace pgquorum::replication::server {

// A value that equals `value` and has the same bytes for all equal values: numeric without trailing
// zeros, citext in lower case. Other types are returned as they are.
Datum CanonicalKeyValue(Oid type, Datum value);

// The datum as a tuple gives it. An oid or enum from 2^31 on is sign-extended there, but not by its
// input function, and comparisons of bytes see the difference.
inline Datum AsStored(Form_pg_attribute column, Datum value) {
  return column->attbyval && column->attlen == sizeof(int32) ? Int32GetDatum(DatumGetInt32(value))
                                                             : value;
}

}  // namespace pgquorum::replication::server
