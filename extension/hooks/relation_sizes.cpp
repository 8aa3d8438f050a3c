#include "extension/hooks/relation_sizes.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "nodes/nodeFuncs.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/syscache.h"
}

#include <algorithm>
#include <array>
#include <cstring>

#include "extension/hooks/internal_function.h"

namespace pgquorum::hooks::relation_sizes {
namespace {

struct SizeFunction {
  Oid oid;
  const char* name;  // also of the replacement
};

// pg_relation_size(regclass) is a SQL function that calls the first.
constexpr std::array<SizeFunction, 4> kFunctions = {
    {{F_PG_RELATION_SIZE_REGCLASS_TEXT, "pg_relation_size"},
     {F_PG_TABLE_SIZE, "pg_table_size"},
     {F_PG_INDEXES_SIZE, "pg_indexes_size"},
     {F_PG_TOTAL_RELATION_SIZE, "pg_total_relation_size"}}};

// A call that the user may not make stays, and fails.
void ReplaceCall(FuncExpr& call, const char* name) {
  const Oid replacement = FindInternalFunction(name, list_length(call.args));
  if (OidIsValid(replacement) &&
      DatumGetBool(DirectFunctionCall2(has_function_privilege_id, ObjectIdGetDatum(call.funcid),
                                       CStringGetTextDatum("EXECUTE")))) {
    call.funcid = replacement;
  }
}

bool FindCalls(Node* node, void* context) {
  if (node == nullptr) {
    return false;
  }
  auto* walker = reinterpret_cast<bool (*)()>(reinterpret_cast<void (*)()>(FindCalls));
  if (IsA(node, Query)) {
    return query_tree_walker(castNode(Query, node), walker, context, 0);
  }
  if (IsA(node, FuncExpr)) {
    for (const SizeFunction& function : kFunctions) {
      if (castNode(FuncExpr, node)->funcid == function.oid) {
        ReplaceCall(*castNode(FuncExpr, node), function.name);
      }
    }
  }
  return expression_tree_walker(node, walker, context);
}

// `body` is a function's source or its stored parse tree.
bool Mentions(const char* body, const SizeFunction& function) {
  std::array<char, 32> node = {};
  snprintf(node.data(), node.size(), ":funcid %u ", function.oid);
  return strcasestr(body, function.name) != nullptr || strstr(body, node.data()) != nullptr;
}

}  // namespace

void ReplaceCalls(Query* query) {
  FindCalls(reinterpret_cast<Node*>(query), nullptr);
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
                                 [&](const SizeFunction& size) { return Mentions(body, size); });
  pfree(body);
  return found;
}

}  // namespace pgquorum::hooks::relation_sizes
