// A group serves only the chunks that it owns, and only to snapshots that have all their rows.
#pragma once

#include "extension/sharding/protocol.h"

extern "C" {
#include "utils/snapshot.h"
}

namespace pgquorum::sharding {

// Raises 40001 if the chunk has left, or is the unfinished copy of a move.
void RequireOwned(int chunk);
// The same for a locked table, of `chunk` or of the reference chunk. Also raises it if the snapshot
// is older than the chunk's arrival or the table's last rewrite. Null stands for a new snapshot.
void RequireServed(Oid table, int chunk, Snapshot snapshot);

// The transaction has a snapshot that is older than itself.
void DistrustEarlierChecks();
void EndOwnershipChecks();

}  // namespace pgquorum::sharding
