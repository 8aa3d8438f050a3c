#include "extension/sharding/workers/worker.h"

#include "pgcommon/ask.h"
#include "pgcommon/login_setting.h"
#include "pgcommon/worker.h"

extern "C" {
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
#include "utils/syscache.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/coordinator_mark.h"

namespace pgquorum::sharding {
namespace {

void LaunchResolvers() {
  for (CoordinatorSlot& slot : Shared().coordinators) {
    if (const Oid database = slot.database;
        OidIsValid(database) && !SearchSysCacheExists1(DATABASEOID, ObjectIdGetDatum(database))) {
      slot.database = InvalidOid;
    }
  }
  const List* marked = MarkedDatabases();
  for (int i = 0; i < list_length(marked); ++i) {
    ClaimSlot(list_nth_oid(marked, i));
  }
  for (const CoordinatorSlot& slot : Shared().coordinators) {
    if (OidIsValid(slot.database) && slot.resolver_pid == 0) {
      StartWorker("resolver", slot.database);
    }
  }
}

}  // namespace

void ConnectWorker(Oid database, const char* name) {
  pqsignal(SIGTERM, die);
  pqsignal(SIGHUP, SignalHandlerForConfigReload);
  BackgroundWorkerUnblockSignals();
  compat::DisableTransactionTimeout();
  if (name != nullptr) {
    BackgroundWorkerInitializeConnection(name, nullptr, BGWORKER_BYPASS_ALLOWCONN);
  } else {
    BackgroundWorkerInitializeConnectionByOid(database, InvalidOid, BGWORKER_BYPASS_ALLOWCONN);
  }
}

void StartWorker(const char* role, Oid database) {
  BackgroundWorker worker =
      pg::Helper("pgquorum_sharding", psprintf("pgquorum_sharding_%s_main", role),
                 psprintf("pgquorum sharding %s", role));
  worker.bgw_main_arg = ObjectIdGetDatum(database);
  worker.bgw_notify_pid = 0;
  if (!RegisterDynamicBackgroundWorker(&worker, nullptr)) {
    ereport(WARNING, (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
                      errmsg("could not start the %s of distributed tables", role),
                      errhint("Increase max_worker_processes.")));
    Nap(1000);
    Shared().launched = false;
  }
}

void BecomeWorker(Oid database, std::atomic<int32_t> CoordinatorSlot::*pid) {
  // Registered first, it runs last; also if the database is gone.
  before_shmem_exit(
      [](int code, Datum launched) {
        if (code != 0) {
          *reinterpret_cast<std::atomic<bool>*>(DatumGetPointer(launched)) = false;
        }
      },
      PointerGetDatum(&Shared().launched));
  ConnectWorker(database);
  if (int32_t none = 0; !(OwnSlot().*pid).compare_exchange_strong(none, MyProcPid)) {
    proc_exit(0);
  }
  before_shmem_exit(
      [](int, Datum place) {
        *reinterpret_cast<std::atomic<int32_t>*>(DatumGetPointer(place)) = 0;
      },
      PointerGetDatum(&(OwnSlot().*pid)));
  pg::PinWorkerSettings();
  MemoryContextSwitchTo(NewContext(TopMemoryContext));
}

std::optional<std::string> AskHere(const std::string& sql) {
  char* value = nullptr;
  MemoryContext caller = CurrentMemoryContext;
  const Status status =
      InTransaction([&] { InContext(caller, [&] { value = pg::AskAsSuperuser(sql.c_str()); }); });
  if (!status.ok()) {
    ereport(LOG, (errmsg("the resolver's statement failed: %s", status.message().c_str())));
    return std::nullopt;
  }
  return value == nullptr ? "" : value;
}

void IdleFor(long timeout_ms) {
  MemoryContextReset(CurrentMemoryContext);
  pgstat_report_stat(false);  // autovacuum needs the counts of the decisions
  Nap(timeout_ms);
  if (ConfigReloadPending != 0) {
    ConfigReloadPending = 0;
    ProcessConfigFile(PGC_SIGHUP);
  }
}

}  // namespace pgquorum::sharding

// For extension/modules/coordinator_probe.cpp, in a transaction without a database.
PGQUORUM_EXPORT void pgquorum_sharding_launch_resolvers() {
  pgquorum::sharding::LaunchResolvers();
}
