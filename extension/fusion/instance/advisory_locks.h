// Advisory locks that hold across instances. A session takes PostgreSQL's lock first, which keeps
// its counting and its end, and then a global lock that follows it.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/htup.h"
#include "nodes/parsenodes.h"
}

namespace pgquorum::fusion::server {

// In the planner: on an instance, redirects the calls of PostgreSQL's functions.
void RedirectAdvisoryLocks(Query* query);
// Such a function must not be inlined: the planner's hook would not see its calls.
bool MayTakeAdvisoryLock(HeapTuple function);
// Before a function is executed. Raises for a call that was not redirected and needs to be.
void RefuseLocalAdvisoryLock(Oid function);
// Raises if the transaction has taken one: it would stay with the prepared transaction.
void RefuseToPrepareAdvisoryLocks();

}  // namespace pgquorum::fusion::server
