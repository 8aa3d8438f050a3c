// The relations that go with a dropped object, found in pg_depend before the statement runs.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "catalog/objectaddress.h"
#include "nodes/parsenodes.h"
}

namespace pgquorum::fusion::server {

// Each gives their OIDs, in the order in which PostgreSQL locks them, and raises. An index counts
// as its table. What a concurrent statement adds is missed, and left to the fence.
List* RelationsDroppedWith(const ObjectAddress& object, DropBehavior behavior);
// For an object of the statement that is no relation. Locks it, and checks the right to drop it.
List* RelationsDroppedWith(const DropStmt* drop, Node* name);
List* RelationsDroppedWith(const DropOwnedStmt* drop);

}  // namespace pgquorum::fusion::server
