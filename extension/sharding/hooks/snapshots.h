// The events at which a snapshot must come to cover the shard groups.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::sharding {

void AddSnapshotHandlers(hooks::Handlers& handlers);
bool WatchesStableFunction(Oid function);
// When an expression with the function is prepared, or a watched function is called.
void CoverFunction(Oid function);
// A function that chooses chunks or partitions runs before its query has taken any snapshot.
void StartCoveringEarlyReads(hooks::StartQuery next, QueryDesc* query, int flags);
// The first two come before the module sees the start of a query, and the third after it.
void CoverFirstSnapshot(Snapshot snapshot, EState* executor);
void CoverStableTriggers(EState* executor);
void NoteSnapshotRead(const QueryDesc* query);
// When the module is attached to a transaction that has already run a statement.
void AssumeSnapshotsRead();
// At the end of a transaction.
void ForgetFirstSnapshot();

}  // namespace pgquorum::sharding
