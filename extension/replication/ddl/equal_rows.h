// Finds rows of a table without a key by all their values, without scanning it for each.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "executor/tuptable.h"
#include "utils/rel.h"
}

namespace pgquorum::replication::server {

// Fetches into `found` a row that the active snapshot shows and that equals `wanted`. The caller
// then updates or deletes it. False also if the searches since ForgetEqualRows() have cost too
// much.
bool FindEqualRow(Relation leaf, TupleTableSlot* wanted, TupleTableSlot* found);

// Frees what FindEqualRow() has kept, 12 bytes a row. Needed after the table's file has changed.
void ForgetEqualRows();

}  // namespace pgquorum::replication::server
