// Rules turn a statement into several queries, which PostgreSQL runs with one snapshot.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::sharding {

// Starts a query. If it is one of those, it shares their snapshot at the shard groups too.
void StartCoveringRules(hooks::StartQuery next, QueryDesc* query, int flags);
// EXPLAIN ANALYZE gives each of them a copy of its own snapshot.
void RunExplain(hooks::RunUtility next, pg::UtilityCall call);

}  // namespace pgquorum::sharding
