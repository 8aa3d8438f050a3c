// Recognizes the restore of a dump, by pg_restore or psql.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "catalog/namespace.h"
#include "utils/guc.h"
}

namespace pgquorum::pg {

// Whether the session has the settings with which a dump begins.
inline bool RestoresDump() {
  return !check_function_bodies && *namespace_search_path == '\0';
}

}  // namespace pgquorum::pg
