// The referential actions of one displaced or adjusted row (late_actions.h).
#pragma once

#include <cstdint>
#include <vector>

#include "pgcommon/pg.h"

namespace pgquorum::replication::server {

// In a transaction of the worker's own. Appends the entries of pgquorum_internal.changed_parent
// that the row needs to `needed`, which must outlive an error. If all of them are due, it writes
// the row and returns true. Raises, possibly with a replication origin set.
bool TakeLateActions(Oid table, bytea* key, std::vector<int64_t>& needed);

}  // namespace pgquorum::replication::server
