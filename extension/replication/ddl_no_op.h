// Statements that change nothing need no other site. Many applications send them whenever they
// start, also while a site is down.
#pragma once

#include "extension/replication/ddl_scope.h"
#include "extension/replication/replicated_ddl.h"

namespace pgquorum::replication::server::schema_changes {

// Whether IF EXISTS or IF NOT EXISTS will skip all that the statement asks for.
bool WillBeSkipped(Node* statement);

// Runs a statement that should find nothing to do, at this site. Raises 40001 if it creates or
// drops something after all, as it can after a concurrent schema change.
void RunWithoutEffect(const pg::UtilityCall& call, hooks::RunUtility execute, const Scope& scope);
// Whether that statement is running. What its event triggers run then goes to RunUnchecked().
bool ExpectsNoEffect();
void RunUnchecked(const pg::UtilityCall& call, hooks::RunUtility execute);
// For the object access hook.
void CheckObjectAccess(ObjectAccessType access, Oid catalog, Oid object, int part);

// While a site is unreachable, tries a statement such as CREATE OR REPLACE or GRANT and undoes it.
// True: it has left the catalog as it was. Raises the statement's own errors.
bool RepeatsWhatIsThere(const pg::UtilityCall& call, hooks::RunUtility execute);

}  // namespace pgquorum::replication::server::schema_changes
