// Runs a statement at every site, through the functions of sql/replication/replicated_ddl*.sql.
#pragma once

#include <cstdint>

#include "extension/replication/ddl_scope.h"
#include "extension/replication/replicated_ddl.h"

namespace pgquorum::replication::server::schema_changes {

enum class ChangeKind : uint8_t {
  kTable,   // of a table's definition, which sites of release 0.1.0 can take too
  kObject,  // any other statement that Scope describes
  kAny,     // given to system.replicate_ddl()
};

void RunAtAllSites(const pg::UtilityCall& call, hooks::RunUtility execute, const Scope& scope,
                   ChangeKind kind);
// With pgquorum.replicate_ddl = off.
void RunLocally(const pg::UtilityCall& call, hooks::RunUtility execute);

// After a schema change, a transaction locks a table at all sites before it writes it. A write of
// another site could else wait here for its rows, and would never be applied.
void BeforeWrite(Oid table);

char* TextOf(const pg::UtilityCall& call);

}  // namespace pgquorum::replication::server::schema_changes
