// Key types whose equal values can have different bytes. Row metadata is found by a key's bytes, so
// each value needs one canonical form.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// A value that equals `value` and has the same bytes for all equal values: numeric without trailing
// zeros, citext in lower case. Other types are returned as they are.
Datum CanonicalKeyValue(Oid type, Datum value);

}  // namespace pgquorum::replication::server
