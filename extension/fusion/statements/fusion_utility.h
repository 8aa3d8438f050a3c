// Utility statements as they concern fusion tables and indexes.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks::fusion_utility {

// Called before any other capability reads a table for the statement.
void Before(const UtilityCall& call);

// Executes the statement.
void Run(RunUtility next, UtilityCall call);

}  // namespace pgquorum::hooks::fusion_utility
