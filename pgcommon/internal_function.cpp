#include "pgcommon/internal_function.h"

extern "C" {
#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "utils/catcache.h"
#include "utils/syscache.h"
#include "nodes/nodeFuncs.h"
#include "utils/builtins.h"
}

#include "pgcommon/ask.h"
#include "pgcommon/tree_walk.h"

namespace pgquorum::pg {

Oid FindInternalFunction(const char* name, int arguments) {
  const Oid schema = get_namespace_oid("pgquorum_internal", true);
  Oid found = InvalidOid;
  CatCList* candidates = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(name));
  for (int i = 0; i < candidates->n_members; ++i) {
    const auto* row = reinterpret_cast<Form_pg_proc>(GETSTRUCT(&candidates->members[i]->tuple));
    found = row->pronamespace == schema && row->pronargs == arguments ? row->oid : found;
  }
  ReleaseSysCacheList(candidates);
  return OidIsValid(found) && IsInstalled() ? found : InvalidOid;
}

namespace {

void RedirectCall(FuncExpr& call, const char* name) {
  const Oid replacement = FindInternalFunction(name, list_length(call.args));
  if (OidIsValid(replacement) &&
      DatumGetBool(DirectFunctionCall2(has_function_privilege_id, ObjectIdGetDatum(call.funcid),
                                       CStringGetTextDatum("EXECUTE")))) {
    call.funcid = replacement;
  }
}

}  // namespace

void CallInternalFunction(Node* node, std::span<const Replacement> replacements) {
  for (const Replacement& function : replacements) {
    if (IsA(node, FuncExpr) && castNode(FuncExpr, node)->funcid == function.oid) {
      RedirectCall(*castNode(FuncExpr, node), function.name);
    }
  }
}

void CallInternalFunctions(Query* query, std::span<const Replacement> replacements) {
  AnyNode(reinterpret_cast<Node*>(query), [replacements](Node* node) {
    CallInternalFunction(node, replacements);
    return false;
  });
}

}  // namespace pgquorum::pg
