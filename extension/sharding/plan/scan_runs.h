// A plan with parameters runs once for each row of another. These functions fetch what its
// Distributed Scans will return in many such runs, before the executor begins the first.
#pragma once

#include "extension/sharding/plan/read_ahead.h"

namespace pgquorum::sharding {

// The nodes from `plan` to each scan that can run ahead. `limited`: the executor may stop before
// the node's last row. `optional`: it may not run it at all.
List* WaysToScans(const Bitmapset* parameters, Plan* plan, bool limited, bool optional);

// The runs of those scans with the present values of the parameters.
List* RunsBelow(PlanState* node, const List* ways);
// `batch` has a list of runs for each row.
void FetchRuns(const List* batch);
// Before a row's turn.
void ExpectRuns(const List* runs);
// After it: a scan that has not run must not take that row's answer for another.
void WithdrawRuns(const List* runs);

}  // namespace pgquorum::sharding
