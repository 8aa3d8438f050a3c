#include "extension/hooks/own_setval.h"

extern "C" {
#include "nodes/nodeFuncs.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
}

#include "extension/hooks/internal_function.h"
#include "pgcommon/ask.h"

namespace pgquorum::hooks::own_setval {

namespace {

// A call that the user may not make stays, and fails.
void ReplaceCall(FuncExpr& call) {
  const Oid replacement = FindInternalFunction("setval", list_length(call.args));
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
    auto* call = castNode(FuncExpr, node);
    if (call->funcid == F_SETVAL_REGCLASS_INT8 || call->funcid == F_SETVAL_REGCLASS_INT8_BOOL) {
      ReplaceCall(*call);
    }
  }
  return expression_tree_walker(node, walker, context);
}

}  // namespace

void ReplaceCalls(Query* query) {
  FindCalls(reinterpret_cast<Node*>(query), nullptr);
}

}  // namespace pgquorum::hooks::own_setval

// PostgreSQL's function checks the caller's privileges on the sequence.
PGQUORUM_FUNCTION(pgquorum_setval) {
  const char* rounded = pgquorum::pg::AskAsSuperuser(
      psprintf("SELECT pgquorum_internal.rounded_for_setval('%u', '" INT64_FORMAT "')",
               PG_GETARG_OID(0), PG_GETARG_INT64(1)));
  return DirectFunctionCall3(setval3_oid, PG_GETARG_DATUM(0), Int64GetDatum(pg_strtoint64(rounded)),
                             BoolGetDatum(PG_NARGS() < 3 || PG_GETARG_BOOL(2)));
}
