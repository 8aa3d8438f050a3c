// The decoder of our records, as seen by the process that runs it.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/xlogdefs.h"
}

namespace pgquorum::replication::server {

// Prefix of log messages whose position somebody waits for.
inline constexpr char kBarrierPrefix[] = "pgquorum barrier";
// And of those that precede the deletion of a row which an update moves to another partition.
inline constexpr char kMovePrefix[] = "pgquorum move";

// Tables are described again before their next row: what follows can be read without what was
// before.
void ForgetDescribedTables();
// Whether the newest record is a row. A table's description stays with the row behind it.
bool EndsWithRow();
// Of the transaction that is being decoded.
XLogRecPtr EndOfTransaction();
// Whether there was a barrier since the last call.
bool TakeBarrier();

}  // namespace pgquorum::replication::server
