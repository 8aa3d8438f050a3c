// PostgreSQL's side of cachefusion/tx/commit_history.h: how many of its transactions have ended.
//
// A snapshot's count is its xmax less the transactions below xmax that it sees as running.
#pragma once

#include "cachefusion/tx/commit_history.h"

struct SnapshotData;

namespace pgquorum::fusion::server {

// For an MVCC snapshot that this transaction has taken.
EndedCount EndedIn(SnapshotData* snapshot);
// A lower bound for all snapshots of this process, present and future.
EndedCount OldestEndedHere();
// A lower bound for the existing snapshots of all processes. Only reads shared memory.
EndedCount OldestEndedAnywhere();

// Before the commit. Allocates what EndedAtCommit() needs, and may raise.
void PrepareEndedAtCommit();
// The present count, from the commit callback: it includes this transaction. Does not raise.
EndedCount EndedAtCommit();

}  // namespace pgquorum::fusion::server
