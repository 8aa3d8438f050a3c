// Broadcast and shuffle joins. A side that is not co-located becomes an input: the coordinator
// reads it, and sends each row to the chunk of its join key, or to all groups if it is not joined
// by a key.
#pragma once

#include "bgworkers/sharding/plan/locus.h"
#include "bgworkers/sharding/plan/scan_plan.h"

namespace pgquorum::sharding {

// Gives `from` a range table in which the inputs replace these entries of `query`. False if joining
// at the coordinator would move fewer rows, or an entry cannot be sent.
bool PlanInputs(Query* query, Query* from, const Movement& movement, const Locus& locus,
                ScanPlan& plan);

}  // namespace pgquorum::sharding
