// Which functions run queries with the snapshot of the statement that calls them.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/syscache.h"
}

#include <string_view>

namespace pgquorum::sharding {

// PostgreSQL's own that do, whether they are declared STABLE or not.
inline bool IsQueryingBuiltin(Oid function) {
  switch (function) {
    case F_QUERY_TO_XML:
    case F_QUERY_TO_XML_AND_XMLSCHEMA:
    case F_TABLE_TO_XML:
    case F_TABLE_TO_XML_AND_XMLSCHEMA:
    case F_SCHEMA_TO_XML:
    case F_SCHEMA_TO_XML_AND_XMLSCHEMA:
    case F_DATABASE_TO_XML:
    case F_DATABASE_TO_XML_AND_XMLSCHEMA:
    case F_TS_REWRITE_TSQUERY_TEXT:
    case F_TS_STAT_TEXT:
    case F_TS_STAT_TEXT_TEXT:
      return true;
    default:
      return false;
  }
}

// Of a cached row of pg_proc, for a column that is not null in its language.
inline char* FunctionText(HeapTuple row, AttrNumber column) {
  bool is_null = false;
  return TextDatumGetCString(SysCacheGetAttr(PROCOID, row, column, &is_null));
}

// False only if it is not STABLE, or known to run no queries.
inline bool MayQueryAsStable(HeapTuple row) {
  const auto* function = reinterpret_cast<Form_pg_proc>(GETSTRUCT(row));
  if (function->provolatile != PROVOLATILE_STABLE) {
    return false;
  }
  if (function->prolang == INTERNALlanguageId) {
    return IsQueryingBuiltin(fmgr_internal_function(FunctionText(row, Anum_pg_proc_prosrc)));
  }
  if (function->prolang != ClanguageId) {
    return true;
  }
  // Ours, and those of PostgreSQL whose STABLE functions are common in conditions.
  std::string_view library = FunctionText(row, Anum_pg_proc_probin);
  library.remove_prefix(library.rfind('/') + 1);
  return !library.starts_with("pgquorum") && library != "pg_trgm" && library != "unaccent";
}

}  // namespace pgquorum::sharding
