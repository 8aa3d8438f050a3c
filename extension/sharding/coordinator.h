// This server as the coordinator of the current database.
#pragma once

#include "pgcommon/stopwatch.h"
#include "extension/sharding/nodes.h"
#include "sharding/resolver.h"
#include "pgcommon/sharding_hooks.h"
#include "pgcommon/sharding_memory.h"

namespace pgquorum::sharding {

using replication::server::Stopwatch;

// The preloaded library. Raises if it has another version.
const Bridge& Preloaded();

// Raises unless this node is the primary of a cluster, with a lease.
void RequirePrimary();
// Also lets a transaction pass that a standby may coordinate.
void RequireCoordinator();
// The transaction began there; it stays a standby's through a promotion.
inline bool OnStandby() {
  return TransactionStartedDuringRecovery();
}
// Raises there, or redirects: "cannot ACTION on a standby".
void RefuseOnStandby(const char* action);

uint64 CoordinatorId(uint64 generation);
Coordinator Self();

// Takes a slot if the database has none. Null if all are taken.
CoordinatorSlot* ClaimSlot(Oid database);
CoordinatorSlot& OwnSlot();
GroupSlot& SlotOfGroup(int group);
bool IsSettled(int group);

// Has it started if it does not run.
void WakeResolver();
void WakeProcess(int pid);
// Until the latch is set, at most. Obeys interrupts.
void Nap(long timeout_ms);

// Flushes all WAL that has been inserted, and returns its end.
XLogRecPtr FlushInsertedWal();

}  // namespace pgquorum::sharding
