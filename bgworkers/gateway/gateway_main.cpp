// Entry point of the gateway library: the worker's main function and its loop.
#include "bgworkers/gateway/gateway.h"
#include "bgworkers/gateway/worker_views.h"
#include "pgcommon/port.h"

extern "C" {
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"
}

#include <sys/epoll.h>

#include "pgcommon/boundary.h"
#include "pgcommon/compat.h"
#include "pgcommon/compat_module.h"
#include "pgcommon/shmem.h"
#include "pgcommon/stats_memory.h"

PGQUORUM_EXPORT const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void);
const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void) {
  static const Pg_magic_struct magic = PGQUORUM_MAGIC_DATA;
  return &magic;
}

namespace pgquorum::gateway {
namespace {

// Both live as long as the process.
WorkerViews* g_views = nullptr;
Gateway* g_gateway = nullptr;

// The variables are the preloaded library's.
const char* HttpSetting(const char* name) {
  return GetConfigOption(name, false, false);
}

void LogProblem(const Status& problem) {
  ereport(WARNING,
          (errmsg_internal("pgquorum: %s", problem.message().c_str()),
           problem.detail().empty() ? 0 : errdetail_internal("%s", problem.detail().c_str()),
           problem.hint().empty() ? 0 : errhint("%s", problem.hint().c_str())));
}

// Null for plain HTTP.
Result<std::shared_ptr<const TlsCredentials>> LoadCredentials() {
  const TlsFiles files = {HttpSetting("pgquorum.http_ssl_cert_file"),
                          HttpSetting("pgquorum.http_ssl_key_file"),
                          HttpSetting("pgquorum.http_ssl_ca_file")};
  if (files.certificate.empty() && files.key.empty() && files.client_authorities.empty()) {
    return std::shared_ptr<const TlsCredentials>();
  }
  if (files.certificate.empty() || files.key.empty()) {
    return Status::Error("F0000",
                         "HTTPS needs both pgquorum.http_ssl_cert_file and "
                         "pgquorum.http_ssl_key_file");
  }
  // With `false` it logs the reason and does not raise.
  if (!check_ssl_key_file_permissions(files.key.c_str(), false)) {
    return Status::Error("F0000", "could not use private key file \"" + files.key + "\"");
  }
  return TlsCredentials::Load(files);
}

void ApplyTlsSettings() {
  Result<std::shared_ptr<const TlsCredentials>> tls = LoadCredentials();
  Status status = tls.ok() ? g_gateway->Serve(std::move(tls).value()) : tls.status();
  if (!status.ok()) {
    LogProblem(std::move(status).WithHint(
        g_gateway->serves()
            ? "The HTTP interface keeps its previous TLS settings."
            : "The HTTP port stays closed. Correct the settings and reload the configuration."));
  }
}

void ReleaseViews(int /*code*/, Datum /*argument*/) {
  g_views->Release();
}

// The library would abort, which restarts the whole server.
void ExitOnPanic(void* /*context*/, const char* /*file*/, unsigned int /*line*/,
                 const char* reason) {
  ereport(FATAL, (errmsg_internal("pgquorum: the HTTP server failed: %s",
                                  reason == nullptr ? "unknown reason" : reason)));
}

Status StartGateway(int epoll_fd) {
  const shared::Root* root = shmem::Attach();
  if (root == nullptr) {
    return Status::Error("XX000", "pgquorum's shared memory layout does not match this library");
  }
  MHD_set_panic_func(ExitOnPanic, nullptr);
  g_views = new WorkerViews;
  g_gateway = new Gateway(HttpSetting("pgquorum.http_listen_address"),
                          static_cast<uint16_t>(atoi(HttpSetting("pgquorum.http_port"))), epoll_fd,
                          root->boot.mode == shared::Mode::kMember ? g_views : nullptr);
  ApplyTlsSettings();
  return Status::Ok();
}

Result<bool> TakeTurn(bool timed_out) {
  std::vector<Status> problems;
  const bool busy = g_gateway->Turn(timed_out, problems);
  shmem::AttachStats()->http_port_taken = g_gateway->port_taken();
  for (const Status& problem : problems) {
    LogProblem(problem);
  }
  return busy;
}

// An error ends the process with exit code 1, and the postmaster starts it again.
[[noreturn]] void RunGateway() {
  pqsignal(SIGHUP, SignalHandlerForConfigReload);
  pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
  BackgroundWorkerUnblockSignals();
  const int epoll_fd = epoll_create1(EPOLL_CLOEXEC);
  if (epoll_fd < 0) {
    elog(ERROR, "epoll_create1() failed: %m");
  }
  pg::Boundary([&] { return StartGateway(epoll_fd); });
  before_shmem_exit(ReleaseViews, 0);
  WaitEventSet* set = compat::CreateSessionWaitSet(3);
  AddWaitEventToSet(set, WL_LATCH_SET, PGINVALID_SOCKET, MyLatch, nullptr);
  AddWaitEventToSet(set, WL_EXIT_ON_PM_DEATH, PGINVALID_SOCKET, nullptr, nullptr);
  AddWaitEventToSet(set, WL_SOCKET_READABLE, epoll_fd, nullptr, nullptr);
  MemoryContext turn_context =
      AllocSetContextCreate(TopMemoryContext, "pgquorum gateway turn", ALLOCSET_DEFAULT_SIZES);
  MemoryContextSwitchTo(turn_context);
  bool timed_out = false;
  while (!ShutdownRequestPending) {
    if (ConfigReloadPending) {
      ConfigReloadPending = false;
      ProcessConfigFile(PGC_SIGHUP);
      pg::Boundary([] { ApplyTlsSettings(); });
    }
    const bool busy = pg::Boundary([timed_out] { return TakeTurn(timed_out); });
    MemoryContextReset(turn_context);
    // Room for all three, so that a busy socket cannot hide the postmaster's death.
    WaitEvent events[3];
    timed_out =
        WaitEventSetWait(set, busy ? 0 : Gateway::kTickMs, events, 3, PG_WAIT_EXTENSION) == 0;
    ResetLatch(MyLatch);
  }
  proc_exit(1);
}

}  // namespace
}  // namespace pgquorum::gateway

PGQUORUM_EXPORT void pgquorum_gateway_main(Datum argument);
void pgquorum_gateway_main(Datum /*argument*/) {
  pgquorum::gateway::RunGateway();
}
