// The groups' part of the snapshot that a transaction above READ COMMITTED keeps.
#pragma once

#include "extension/sharding/catalog.h"

extern "C" {
#include "utils/snapshot.h"
}

namespace pgquorum::sharding {

// Whether this session takes snapshots at the groups before it knows that it will read there.
bool TakesSnapshotsAhead();

// At REPEATABLE READ, before anything has read with PostgreSQL's first snapshot, which is moved to
// the common point in time. `copy` is the statement's, and `needed` what it is known to read.
void BeginTransactionSnapshot(Snapshot copy, GroupSet needed);
// Instead of that, before SET TRANSACTION SNAPSHOT.
void ImportTransactionSnapshot(const char* name);
// Before each use of a group, at any isolation level. Raises if the snapshot lacks one of these.
void RequireTransactionSnapshot(GroupSet groups);
// False if the transaction's groups have only taken snapshots.
bool HasUsedGroups();
GroupSet TransactionSnapshotGroups();
void ResetTransactionSnapshot();

// Waits for the group, so that the client's next attempt can succeed, and raises 40001.
[[noreturn]] void RaiseNotInSnapshot(int group);

}  // namespace pgquorum::sharding
