// Lets a hot standby of a cluster with ha_mode = rac change fusion tables (docs/design/0045).
//
// PostgreSQL's transaction stays read-only. The flag is lifted only around the start of the
// executor and COPY FROM, and only if fusion tables alone are written or locked. What is refused
// instead makes the commit fail too: an exception handler must not commit the rest without it.
//
// All but the last two functions are for a transaction with WritesOnStandby().
#pragma once

#include "extension/member/access_mode.h"
#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
#include "nodes/plannodes.h"
}

namespace pgquorum::fusion::server {

bool WritesOnStandby();
// SQLSTATE 25006, "cannot ACTION on a standby instance".
[[noreturn]] void RaiseNeedsPrimary(const char* action);
using member::UserMayWrite;

// Whether the read-only flag is to be lifted. Each raises for what only the primary can do.
bool MayRunOnStandby(const PlannedStmt* plan);
bool MayRunUtilityOnStandby(Node* statement);

// At pre-commit of any transaction. Raises.
void RefusePartialCommit();
void EndStandbyTransaction();

}  // namespace pgquorum::fusion::server
