// Which index identifies the rows of a replicated table. Sites with the same definition choose the
// same one. pgquorum_internal.key_index() tells SQL.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "utils/relcache.h"
}

namespace pgquorum::replication::server {

// The primary key. Without one, a unique index that could be the primary key of a replicated table:
// that with the fewest columns, and then with the first column names. A partition takes only
// indexes of the whole table. InvalidOid: the table has no key.
Oid KeyIndexOf(Relation relation);

}  // namespace pgquorum::replication::server
