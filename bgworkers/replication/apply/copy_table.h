// One table's rows, tombstones and row metadata from another site, each with its commit timestamp.
#pragma once

#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// Reads through copy_source.h, outside of a transaction. An `initial` copy brings the rows from
// before this site had the table, and fires no trigger. Any other brings missed changes.
void CopyTable(Oid table, bool initial);

// After all tables: their rows did not come in the order in which they were written.
void DisplaceCopiedOrphans();

}  // namespace pgquorum::replication::server
