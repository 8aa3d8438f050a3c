// Scans of a whole table outside of queries: COPY TO, ALTER TABLE and ANALYZE.
#pragma once

#include "extension/sharding/nodes.h"

extern "C" {
#include "access/tableam.h"
}

namespace pgquorum::sharding {

void SetScanCallbacks(TableAmRoutine& routine);

// The quoted names of these columns, between commas.
char* ColumnList(TupleDesc columns, const List* numbers);
List* ColumnTypes(TupleDesc columns, const List* numbers);

}  // namespace pgquorum::sharding
