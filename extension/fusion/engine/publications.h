// No publication may contain a fusion table: its changes are not in WAL, so a subscriber would get
// the initial copy and nothing after it.
//
// Only what a statement changes is checked. A table that release 0.1.0 let into a publication
// therefore blocks no other DDL.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/nodes.h"
}

namespace pgquorum::fusion::server {

// Object access: the table has been created, converted, attached or moved to another schema.
void NoteMaybePublished(Oid table);

// After a utility statement: raises if it has put a fusion table into a publication.
void RefusePublishedFusionTables(Node* statement);

}  // namespace pgquorum::fusion::server
