// The commit numbers of PostgreSQL's snapshots: which rows of fusion tables a snapshot sees.
#pragma once

#include "extension/fusion/engine/engine.h"

extern "C" {
#include "utils/snapshot.h"
}

namespace pgquorum::fusion::server {

// What a snapshot of the server sees. It gets its commit number here, unless the executor's hook
// has given it one before.
Snapshot SeenBy(SnapshotData* snapshot);

// The commit number of the moment at which PostgreSQL took the snapshot; after Announce(). If that
// is no longer known: 40001, or false when it is no `must`.
bool FindMoment(Engine& engine, SnapshotData* snapshot, bool must, Scn& moment);

// Who walks through an index: no page that is deleted from now on is used again while this
// process holds the horizon back (horizon.h).
void Announce(Engine& engine);

// For an index that is made while others write. PostgreSQL has waited until nobody is left who does
// not know it, but takes those for ended who have not published their rows yet: they are awaited,
// and OwnState::settled becomes the last commit. Later ones have made their entries. Raises.
void SettleSnapshot(SnapshotData* snapshot);

// At the start of each statement: its snapshot, and the transaction's, get their commit number.
void NoteSnapshot(SnapshotData* snapshot);
// Where the server does not send the number to parallel workers, a setting carries it. Returns the
// nesting level of settings to leave after the run.
int OfferNumberToWorkers(const SnapshotData* snapshot);
// For the copy of the query's snapshot that the server restores for a parallel scan.
void NumberParallelScan(SnapshotData* restored);
// SET TRANSACTION SNAPSHOT: the number does not come along with it, so fusion tables cannot be
// read.
void NoteImportedSnapshot();
// At the end of the transaction.
void ForgetImportedSnapshot();

}  // namespace pgquorum::fusion::server
