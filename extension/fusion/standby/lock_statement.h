// LOCK TABLE on a standby instance, in the modes that PostgreSQL refuses during recovery.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::fusion::server {

// For a transaction with WritesOnStandby(). Raises.
void LockOnStandby(const LockStmt* statement);

}  // namespace pgquorum::fusion::server
