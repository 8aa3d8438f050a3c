// The node "Distributed Upsert" stands below an INSERT … ON CONFLICT. It routes, completes and
// checks the rows. In one request, a group then inserts each row or locks the one that it conflicts
// with. The executor does the rest without a speculative insertion, and so needs no transaction id.
#pragma once

#include "extension/sharding/plan/read_ahead.h"

namespace pgquorum::sharding {

const CustomScanMethods* UpsertNodeMethods();
// When the executor has started.
void AttachUpsertNode(ModifyTableState* parent);
// For each node of a plan, before a run to the end. Without it, a batch is one row.
void EnableUpsertBatches(PlanState* parent);

}  // namespace pgquorum::sharding
