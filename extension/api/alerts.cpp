// system.set_alert_channel(), whose arguments are secrets.
#include "extension/api/worker_call.h"

namespace pgquorum::api {
namespace {

void HideStatement(void* /*argument*/) {
  errhidestmt(true);
  errhidecontext(true);
}

}  // namespace
}  // namespace pgquorum::api

// An error does not bring the statement into the server log.
PGQUORUM_FUNCTION(pgquorum_set_alert_channel) {
  ErrorContextCallback hide = {error_context_stack, pgquorum::api::HideStatement, nullptr};
  error_context_stack = &hide;
  const Datum result = pgquorum::api::CallCommand("set_alert_channel", fcinfo);
  error_context_stack = hide.previous;
  return result;
}
