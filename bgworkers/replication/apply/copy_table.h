// One table's rows, tombstones and row metadata from another site, each with its commit timestamp.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// The first two are initial copies: they bring the rows from before this site had the table, and
// fire no trigger.
enum class CopyKind : uint8_t { kJoin, kAddedTable, kMissedChanges };

// Reads through copy_source.h, outside of a transaction.
void CopyTable(Oid table, CopyKind kind);

// After all tables: their rows did not come in the order in which they were written.
void DisplaceCopiedOrphans();

}  // namespace pgquorum::replication::server
