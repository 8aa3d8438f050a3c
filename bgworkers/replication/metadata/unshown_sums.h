// Sums of counters that their rows do not show, because they overflow or break a CHECK. Only the
// row metadata has them, which a migration drops. Functions may raise.
#pragma once

#include "bgworkers/replication/metadata/counter_columns.h"
#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// A copy of `row` with the counters of `image`. Null if the table cannot store that.
HeapTuple WithCounters(Relation leaf, HeapTuple row, const Image& image);

// Before a migration updates the row. Raises 55000 if counts would be lost.
void RequireSumsShown(Relation leaf, TupleTableSlot* row);

}  // namespace pgquorum::replication::server
