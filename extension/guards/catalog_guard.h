// The extension's relations are closed to pg_write_all_data, as the system catalogs are. They also
// hold passwords and users' rows without their policies, so pg_read_all_data reads only what
// pgquorum_monitor reads. A privilege that a role has by a grant is not affected.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::guards::catalog_guard {

// After PostgreSQL has allowed the access. Raises 42501.
void CheckAccess(Oid relation, Oid user, AclMode required);

// For the workers of subscriptions, which pass no check of the executor. Raises 42501.
void CheckSchemaLookup(Oid schema);

// Sequences and pg_stats pass no check of the executor, so built-in functions are wrapped for them.
// A process does so only once the predefined role has a member, or is its current role.
// WatchMemberships() is for the start of a session, FollowMemberships() for each statement, and
// BeforeFunction() for each function that is about to be called.
void WatchMemberships();
void FollowMemberships();
void BeforeFunction(Oid function);

}  // namespace pgquorum::guards::catalog_guard
