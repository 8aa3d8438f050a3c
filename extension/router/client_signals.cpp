#include "extension/router/client_signals.h"

#include "pgcommon/router_memory.h"

extern "C" {
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "storage/procarray.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"
}

#include <csignal>

#include "extension/router/builtins.h"
#include "extension/router/client_directory.h"
#include "extension/router/client_identity.h"
#include "extension/router/router_questions.h"
#include "pgcommon/compat_session.h"

namespace pgquorum::router::server {
namespace {

// The server's own rule.
void RequireRightToSignal(Oid role, const char* action) {
  const bool of_superuser = superuser_arg(role);
  if (of_superuser ? !superuser()
                   : !has_privs_of_role(GetUserId(), role) &&
                         !has_privs_of_role(GetUserId(), ROLE_PG_SIGNAL_BACKEND)) {
    ereport(
        ERROR,
        (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE), errmsg("permission denied to %s", action),
         errdetail("This needs the privileges of %s.",
                   of_superuser ? "a superuser" : "the session's role or of pg_signal_backend")));
  }
}

bool AwaitExit(int32_t client, int64 timeout_ms) {
  const TimestampTz start = GetCurrentTimestamp();
  while (ProcessOf(client) != client) {
    if ((GetCurrentTimestamp() - start) / 1000 >= timeout_ms) {
      ereport(WARNING, (errmsg("backend with PID %d did not terminate in time", client)));
      return false;
    }
    Pause(10);
  }
  return true;
}

// Only the router knows which backend is the client's at a moment.
Datum SignalClient(PGFunction next, FunctionCallInfo fcinfo) {
  const int32_t id = PG_GETARG_INT32(0);
  const bool terminates = PG_NARGS() > 1;
  const int64 timeout_ms = terminates ? PG_GETARG_INT64(1) : 0;
  if (!IsClientId(id) || timeout_ms < 0) {
    return next(fcinfo);
  }
  const bool own = static_cast<uint32_t>(id) == CurrentClient();
  const ClientRecord* client = own ? nullptr : FindClient(ReadClients(), static_cast<uint32_t>(id));
  if (client == nullptr) {
    // A backend may still work for a client that has left. An idle one is about to serve another.
    const PGPROC* process = BackendPidGetProc(ProcessOf(id));
    const bool works =
        process != nullptr && compat::IsInTransaction(*process) && ProcessOf(id) == process->pid;
    return DirectFunctionCall2(next, Int32GetDatum(works ? process->pid : id),
                               Int64GetDatum(timeout_ms));
  }
  RequireRightToSignal(client->role, terminates ? "terminate process" : "cancel query");
  AskForSignal(client->control_process, {client->id, terminates});
  return BoolGetDatum(timeout_ms == 0 || AwaitExit(id, timeout_ms));
}

}  // namespace

void WrapSignalFunctions() {
  AroundBuiltin<F_PG_CANCEL_BACKEND, SignalClient>();
  AroundBuiltin<F_PG_TERMINATE_BACKEND, SignalClient>();
}

void TerminatePooledBackend(int32_t process) {
  for (const shared::RouterSlot& slot : shmem::RouterSlots()) {
    if (slot.pid == process && slot.kind == shared::RouterSession::kPooled &&
        shmem::IsTaken(slot)) {
      kill(-process, SIGTERM);  // with the programs that it has started
    }
  }
}

}  // namespace pgquorum::router::server
