// The node "Distributed Lock" stands below an UPDATE, DELETE, MERGE or locking clause. It reads the
// rows ahead, works out which locks the executor will take, and takes them in batches
// (table/lock_batch.h). The change of a locked row needs no answer, and is queued.
#pragma once

#include "extension/sharding/plan/read_ahead.h"

namespace pgquorum::sharding {

const CustomScanMethods* LockNodeMethods();
// For each node of a plan, before a run to the end. Without it, rows are only passed on.
void EnableLockBatches(PlanState* parent);

}  // namespace pgquorum::sharding
