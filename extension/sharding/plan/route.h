// The chunks that hold the key or keys of a Distributed Scan.
#pragma once

#include "extension/sharding/plan/scan_plan.h"
#include "extension/sharding/session/fragment.h"

namespace pgquorum::sharding {

// Never empty: an aggregate over no rows still has a result.
ChunkSet ChunksOfRoute(ExprState* route, ExprContext* context, const ScanSpec& spec);
// The same at the start of the query. Empty if a tentative route fails.
ChunkSet ExpectedChunks(ExprState* route, ExprContext* context, const ScanSpec& spec);
// A stable key can change with a setting. The statement may have no snapshot for other chunks.
void RequireSameRoute(const ChunkSet& at_start, const ChunkSet& now);

}  // namespace pgquorum::sharding
