// pg_upgrade transfers PostgreSQL's relation files, which hold no rows of fusion tables.
#pragma once

namespace pgquorum::hooks {

// For a server that pg_upgrade has started, before each query: raises in a
// database that has fusion tables. pg_upgrade queries every database during its checks.
void RefuseUpgradeOfFusionTables();

// The same for `pg_upgrade --check` against a running server, before a query with this text starts.
void RefuseLiveUpgradeCheck(const char* query);

}  // namespace pgquorum::hooks
