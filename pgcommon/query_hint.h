// The hint of a query: SELECT /*+ PARALLEL(n) */ …
#pragma once

#include "pgcommon/pg.h"

struct Query;

namespace pgquorum::pg {

// What follows the statement's first keyword SELECT that has a hint; null: there is none.
const char* FindHint(const Query* query, const char* text);

// The n of such a hint, at most pgquorum.max_dop; 0 for none, or for one that is malformed.
int HintedDop(const char* hint);

}  // namespace pgquorum::pg
