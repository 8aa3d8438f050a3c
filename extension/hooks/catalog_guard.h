// The extension's relations are closed to pg_write_all_data, as the system catalogs are. They also
// hold passwords and users' rows without their policies, so pg_read_all_data reads only what
// pgquorum_monitor reads. A privilege that a role has by a grant is not affected.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::hooks::catalog_guard {

// After PostgreSQL has allowed the access. Raises 42501.
void CheckAccess(Oid relation, Oid user, AclMode required);

// For the workers of subscriptions, which pass no check of the executor. Raises 42501.
void CheckSchemaLookup(Oid schema);

// For sequences and pg_stats, which pass no check of the executor. These wrappers must come last,
// because others pass a call on to the primary.
void WrapFunctions();

}  // namespace pgquorum::hooks::catalog_guard
