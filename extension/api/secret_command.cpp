// The entry point of commands whose arguments hold secrets.
#include "extension/api/worker_call.h"

extern "C" {
#include "utils/lsyscache.h"
}

namespace pgquorum::api {
namespace {

void KeepStatementOutOfLog(void* /*argument*/) {
  errhidestmt(true);
  errhidecontext(true);
}

Datum CallOwnCommand(FunctionCallInfo fcinfo) {
  return CallCommand(get_func_name(fcinfo->flinfo->fn_oid), fcinfo);
}

}  // namespace

Datum WithHiddenStatement(PGFunction function, FunctionCallInfo fcinfo) {
  ErrorContextCallback hide = {error_context_stack, KeepStatementOutOfLog, nullptr};
  error_context_stack = &hide;
  const Datum result = function(fcinfo);
  error_context_stack = hide.previous;
  return result;
}

}  // namespace pgquorum::api

// As pgquorum_command, but an error does not bring the statement into the server log.
PGQUORUM_FUNCTION(pgquorum_secret_command) {
  return pgquorum::api::WithHiddenStatement(pgquorum::api::CallOwnCommand, fcinfo);
}
