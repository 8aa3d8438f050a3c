// Looks into the tables of schema pgquorum_internal without SQL. Only for a database that has the
// extension: elsewhere the schema would be a user's.
#pragma once

#include "pgcommon/pg.h"

struct SnapshotData;

namespace pgquorum::pg {

// InvalidOid if this version of the extension has no such table.
Oid FindInternalTable(const char* name);

// Whether the table has a row, now or as `seen_by` sees it; with `equal`, one with `value` in its
// first column.
bool HasInternalRow(const char* name, RegProcedure equal = InvalidOid, Datum value = 0,
                    SnapshotData* seen_by = nullptr);

// False only if the table is empty. It reads no row and takes no snapshot.
bool MayHaveInternalRow(const char* name);

}  // namespace pgquorum::pg
