// A site refuses to restore a dump with --clean. It ends the session, because pg_restore and psql
// go on after an error.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/nodes.h"
}

namespace pgquorum::replication::server::schema_changes {

// Before each schema change of a site.
void RefuseCleanRestore(Node* statement);

// Before each SET. pg_restore --jobs connects anew after the refusal, and would load the rows
// beside the present ones. Only their time tells those sessions from a restore with --data-only.
void RefuseRestOfCleanRestore();

}  // namespace pgquorum::replication::server::schema_changes
