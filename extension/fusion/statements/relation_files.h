// Modules such as pageinspect read a relation's file, which is empty for a fusion table or index.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/htup.h"
}

namespace pgquorum::fusion::server::relation_files {

// Whether this row of pg_proc is a function of such a module whose first argument is a relation.
bool IsReader(HeapTuple function);

// Before such a function runs. Raises if it was given a fusion table or index.
void RefuseFusionArgument(FunctionCallInfo fcinfo);

}  // namespace pgquorum::fusion::server::relation_files
