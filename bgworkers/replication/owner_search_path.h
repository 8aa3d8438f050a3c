// The search path for the code that an owner has attached to a table. Functions name other objects
// without their schema, so it must contain what the owner's sessions see. But whoever can create
// objects in a schema on the path can make that code call theirs, so such schemas are left out.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "utils/relcache.h"
}

namespace pgquorum::replication::server {

struct OwnerSearchPath {
  const char* path;     // begins with pg_catalog and ends with pg_temp
  const char* omitted;  // the first schema that was left out, or null
  // Whether writing a row can call a user's function even if no trigger fires.
  bool has_expressions;
};

// Valid until the next call.
const OwnerSearchPath& SearchPathOf(Relation table);

// If a schema is missing from the path that was asked for last: a sentence that says why, and what
// to do. Otherwise null.
const char* ExplainLastSearchPath();

}  // namespace pgquorum::replication::server
