// system.set_alert_channel(), whose arguments are secrets.
#include "extension/api/worker_call.h"

extern "C" {
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
}

namespace pgquorum::api {
namespace {

void HideStatement(void* /*argument*/) {
  errhidestmt(true);
  errhidecontext(true);
}

// The server opens that file, and the result of a test tells whether it is there and what it holds.
void CheckMayNameFile(FunctionCallInfo fcinfo) {
  constexpr int kCaFile = 6;
  if (!PG_ARGISNULL(kCaFile) && *text_to_cstring(PG_GETARG_TEXT_PP(kCaFile)) != '\0' &&
      !has_privs_of_role(GetUserId(), ROLE_PG_READ_SERVER_FILES)) {
    ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                    errmsg("permission denied to name a file of the server in ca_file"),
                    errdetail("Only superusers and members of pg_read_server_files may."),
                    errhint("Without ca_file, the system's certificate authorities are trusted.")));
  }
}

}  // namespace
}  // namespace pgquorum::api

// An error does not bring the statement into the server log.
PGQUORUM_FUNCTION(pgquorum_set_alert_channel) {
  ErrorContextCallback hide = {error_context_stack, pgquorum::api::HideStatement, nullptr};
  error_context_stack = &hide;
  pgquorum::api::CheckMayNameFile(fcinfo);
  const Datum result = pgquorum::api::CallCommand("set_alert_channel", fcinfo);
  error_context_stack = hide.previous;
  return result;
}
