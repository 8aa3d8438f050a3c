// Applications look for their indexes under the access methods that they wrote.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

namespace pgquorum::fusion::server {

// Makes the query see built-in methods in definitions of indexes and constraints, and where it
// joins by pg_class.relam. The column itself, and its comparison with a constant, stay true: that
// is how pg_amcheck picks the indexes whose files it reads.
void ShowBuiltinIndexMethods(Query* query);

}  // namespace pgquorum::fusion::server
