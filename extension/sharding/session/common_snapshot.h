// A session's side of sharding/common_snapshot.h.
#pragma once

#include "extension/sharding/catalog.h"

extern "C" {
#include "utils/snapshot.h"
}

namespace pgquorum::sharding {

// Whether the next snapshot must have the commits under way whole.
bool ReadsAtomically();

// Begins the transaction at those of the groups that answer, and returns them.
GroupSet BeginWhereAvailable(GroupSet groups);

// Returns the groups that have taken the snapshot `number`. Nothing fails because of the `optional`
// ones, which come from BeginWhereAvailable(). `own`, unless it is null, is a snapshot of this
// server that nothing has read with. It is moved to the same point in time.
GroupSet TakeCommonSnapshot(int number, GroupSet required, GroupSet optional, Snapshot own);

// Gives a copied snapshot the contents of a later one.
void AdvanceSnapshot(Snapshot snapshot, const SnapshotData& later);

}  // namespace pgquorum::sharding
