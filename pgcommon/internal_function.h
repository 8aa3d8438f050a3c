// The library may be newer than the extension in a database, or the database may have none.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "nodes/parsenodes.h"
}

#include <span>

namespace pgquorum::pg {

// The function of schema pgquorum_internal, whoever asks; InvalidOid if there is none.
Oid FindInternalFunction(const char* name, int arguments);

struct Replacement {
  Oid oid;           // of PostgreSQL's function
  const char* name;  // of ours
};

// Redirects the query's calls of these functions. A call that the user may not make stays, and
// fails.
void CallInternalFunctions(Query* query, std::span<const Replacement> replacements);
// The same for one node, without its children.
void CallInternalFunction(Node* node, std::span<const Replacement> replacements);

}  // namespace pgquorum::pg
