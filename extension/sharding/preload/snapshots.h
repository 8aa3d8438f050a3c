// The events at which a snapshot must come to cover the shard groups.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks {

// After the other handlers are set.
void AddSnapshotHandlers(Handlers& handlers);
// Before and after the module has seen the start of a query.
void CoverFirstSnapshot(Snapshot snapshot, EState* executor);
void NoteSnapshotRead(const QueryDesc* query);
// At the end of a transaction.
void ForgetFirstSnapshot();

}  // namespace pgquorum::hooks
