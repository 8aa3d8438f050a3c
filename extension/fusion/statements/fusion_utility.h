// Utility statements as they concern fusion tables and indexes.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::fusion::server::fusion_utility {

// Called before any other capability reads a table for the statement.
void Before(const pg::UtilityCall& call);

// Executes the statement.
void Run(hooks::RunUtility next, pg::UtilityCall call);

}  // namespace pgquorum::fusion::server::fusion_utility
