#include "extension/fusion/statements/relation_sizes.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/syscache.h"
}

#include <algorithm>
#include <array>
#include <cstring>

#include "pgcommon/internal_function.h"

namespace pgquorum::fusion::server::relation_sizes {
namespace {

// pg_relation_size(regclass) is a SQL function that calls the first.
constexpr std::array<pg::Replacement, 8> kFunctions = {
    {{F_PG_RELATION_SIZE_REGCLASS_TEXT, "pg_relation_size"},
     {F_PG_TABLE_SIZE, "pg_table_size"},
     {F_PG_INDEXES_SIZE, "pg_indexes_size"},
     {F_PG_TOTAL_RELATION_SIZE, "pg_total_relation_size"},
     {F_GIN_CLEAN_PENDING_LIST, "gin_clean_pending_list"},
     {F_BRIN_SUMMARIZE_NEW_VALUES, "brin_summarize_new_values"},
     {F_BRIN_SUMMARIZE_RANGE, "brin_summarize_range"},
     {F_BRIN_DESUMMARIZE_RANGE, "brin_desummarize_range"}}};

// `body` is a function's source or its stored parse tree.
bool Mentions(const char* body, const pg::Replacement& function) {
  std::array<char, 32> node = {};
  snprintf(node.data(), node.size(), ":funcid %u ", function.oid);
  return strcasestr(body, function.name) != nullptr || strstr(body, node.data()) != nullptr;
}

}  // namespace

void ReplaceCalls(Query* query) {
  pg::CallInternalFunctions(query, kFunctions);
}

bool MayCall(HeapTuple function) {
  if (reinterpret_cast<Form_pg_proc>(GETSTRUCT(function))->prolang != SQLlanguageId) {
    return false;
  }
  bool missing = false;
  Datum stored = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_prosqlbody, &missing);
  if (missing) {
    stored = SysCacheGetAttr(PROCOID, function, Anum_pg_proc_prosrc, &missing);
  }
  char* body = TextDatumGetCString(stored);
  const bool found = std::any_of(kFunctions.begin(), kFunctions.end(),
                                 [&](const pg::Replacement& size) { return Mentions(body, size); });
  pfree(body);
  return found;
}

}  // namespace pgquorum::fusion::server::relation_sizes
