// pg_upgrade transfers PostgreSQL's relation files. They hold no rows of fusion tables, and it
// discards what a multi-master site knows about its rows.
#pragma once

namespace pgquorum::guards {

// For a server that pg_upgrade has started, before each query: raises in a database that is a site
// or has fusion tables. pg_upgrade queries every database during its checks.
void RefuseUpgrade();

// For `pg_upgrade --check` against a running server, before a query with this text is planned.
// The query in question has a WITH clause.
void RefuseLiveUpgradeCheck(const char* query);

}  // namespace pgquorum::guards
