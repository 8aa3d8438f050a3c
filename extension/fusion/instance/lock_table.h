// What table locks across instances need of PostgreSQL's lock manager, beyond its usual functions.
#pragma once

#include <optional>
#include <span>
#include <vector>

#include "cachefusion/ges/soft_edges.h"
#include "extension/fusion/instance/lock_protocol.h"
#include "pgcommon/pg.h"

extern "C" {
#include "storage/lock.h"
}

namespace pgquorum::fusion::server {

LOCKTAG RelationTag(Oid database, Oid relation);
// Of the lock on a relation that this session sees: none for a shared catalog.
Oid LockDatabaseOf(Oid relation);
// A standby's sessions queue for this lock, and not each with a worker at the primary.
LOCKTAG TableQueueTag(Oid table);
// On this server alone: in any mode during recovery, and without WAL. Raises.
bool LockUnlogged(const LOCKTAG& tag, LOCKMODE mode, bool session, bool wait);
// The strongest mode up to `limit` that this process holds, or NoLock.
LOCKMODE HeldMode(Oid relation, LOCKMODE limit);

// The rest is for the service.

// The transaction with the least virtual id from `order.from` on that conflicts with the order.
LockReply FindLocker(const LockOrder& order);
// Replay and proxies both only keep sessions out, often for the same transaction. So this ends the
// waits of one for the other.
void GrantBesideReplay(std::span<const int32_t> proxies);
// If the proxy waits, and may pass others as a LockUpgrade: the processes that it still waits for.
// Without any, it is granted the lock.
std::optional<std::vector<uint32_t>> AdvanceUpgrade(int32_t proxy, const LockOrder& order);
// For LocalWait::cause. None if the process waits no more.
std::optional<ResourceId> CauseOfWait(PGPROC& waiter, const PGPROC& blocker);
// The wait that the process began at that time is granted, if it conflicts with no holder.
void PassLockQueue(uint32_t process, uint64_t since);
// Ends the wait of a process whose request must yield. Only a grant does that without an error; the
// process gives the lock back unused.
void WakeToYield(uint32_t process, const TableRequest& request);
// The wait that the process began at that time fails as in a deadlock.
void FailLockWait(uint32_t process, uint64_t since);

}  // namespace pgquorum::fusion::server
