// A failed CREATE INDEX CONCURRENTLY leaves an invalid index, which the next statement may name at
// any site.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::replication::server::schema_changes {

// Whether the build has failed for the table's rows, as it would at every site.
bool IsFailedBuild(const ErrorData& error);

// CREATE INDEX CONCURRENTLY in a form that runs in a transaction, and only leaves that index.
const char* AsFailedBuild(const char* statement);
// Runs a statement of that form. False for any other.
bool RunIfFailedBuild(const pg::UtilityCall& call);

// Whether a statement rebuilds indexes at this site alone, which can make an invalid one valid.
bool RebuildsIndexes(Node* statement);
// Runs it, and builds such an index at the other sites too. A unique one is refused.
void RunRebuild(const pg::UtilityCall& call, hooks::RunUtility execute);

}  // namespace pgquorum::replication::server::schema_changes
