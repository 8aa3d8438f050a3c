// Decides whether a utility statement runs at every site of a multi-master group.
#pragma once

#include "pgcommon/utility_call.h"

namespace pgquorum::hooks::replicated_ddl {

// Whether a table, or the one that it is a partition of, is in a multi-master group.
bool IsReplicated(Oid table);

// Runs a statement at this site.
using Executor = void (*)(UtilityCall);

// Executes the statement here and, if it changes what the sites share, at the others.
void Run(const UtilityCall& call, Executor execute);

}  // namespace pgquorum::hooks::replicated_ddl
