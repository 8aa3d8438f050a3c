// Rows with values so large that each copy of them counts.
#pragma once

#include "base/large_buffer.h"
#include "multimaster/change/record.h"

#include "pgcommon/pg.h"

extern "C" {
#include "executor/tuptable.h"
}

namespace pgquorum::replication::server {

bool HasLargeValue(const RowRecord& row);

// Right before `slot`, a virtual one that was filled from `row`, is written: frees the texts of
// `row`, and spares the executor its two copies of each large value.
void ShedCopies(RowRecord& row, TupleTableSlot* slot);

}  // namespace pgquorum::replication::server
