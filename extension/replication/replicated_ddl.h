// Decides whether a utility statement runs at every site of a multi-master group.
#pragma once

#include "extension/hooks/events.h"

namespace pgquorum::hooks::replicated_ddl {

// Whether a table, or the one that it is a partition of, is in a multi-master group.
bool IsReplicated(Oid table);

// Executes the statement here and, if it changes what the sites share, at the others.
void Run(const pg::UtilityCall& call, RunUtility execute);

}  // namespace pgquorum::hooks::replicated_ddl
