// This server's CommitBarrier (sharding/barrier.h), for common snapshots and restore points.
#pragma once

#include "extension/sharding/protocol.h"

namespace pgquorum::sharding {

// The transaction is a coordinator's.
void NoteServedTransaction();
// Before a one-phase commit. Waits while the barrier is closed.
void EnterBarrier();
// At the end of each transaction, when it is visible. Does not raise.
void LeaveBarrier();

// Op::kWatchCommits and Op::kValidate
void WatchCommits(int hold_ms);
bool EndWatch();

// Rises whenever this server's snapshots change.
uint64 CompletedTransactions();

}  // namespace pgquorum::sharding
