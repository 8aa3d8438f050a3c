// Running as a table's owner. An owner can attach code to a table (checks, domains, casts, index
// expressions, triggers), and even planning a query runs some of it. That code must not get the
// privileges of the worker or administrator who touches the table.
//
// An error needs no cleanup: aborting the (sub)transaction restores the user and the settings.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "utils/relcache.h"
}

namespace pgquorum::replication::server {

struct SavedUser {
  Oid user;
  int security_context;
  int guc_level;
};

// Unless the role is a superuser, this begins a security-restricted operation.
SavedUser SwitchToRole(Oid role);
// The same for the table's owner, who sees all rows despite FORCE ROW LEVEL SECURITY. Also sets the
// owner's search path (owner_search_path.h).
SavedUser SwitchToOwner(Relation table);
// Its two steps. Without the second, functions that name objects without a schema fail.
SavedUser SwitchToOwnerKeepingPath(Relation table);
void UseSearchPathOf(Relation table);
// For a statement on pgquorum's own tables while running as an owner.
SavedUser SwitchToSuperuser();
// Also undoes all changes of settings since the switch.
void RestoreUser(const SavedUser& saved);

// Call before writing as the owner. A deferred trigger would run at commit as the session user, so
// PostgreSQL refuses to queue one in a restricted operation; this makes them all immediate.
void StopDeferringTriggers(Relation table);

// Whether a partition's owner lacks the privileges of the partitioned table's owner. Such a table
// has to be accessed one partition at a time.
bool HasMixedOwners(Relation table);

}  // namespace pgquorum::replication::server
