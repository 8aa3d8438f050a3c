#include "extension/sharding/workers/worker.h"

#include "pgcommon/ask.h"
#include "pgcommon/login_setting.h"
#include "pgcommon/worker.h"

extern "C" {
#include "access/genam.h"
#include "catalog/pg_database.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
#include "utils/array.h"
#include "utils/syscache.h"
}

#include "pgcommon/compat.h"

#include <algorithm>

namespace pgquorum::sharding {
namespace {

// A database with shard groups grants CONNECT to the role pgquorum_coordinator. That mark can be
// read without a connection to it, reaches the standbys, and goes with DROP DATABASE.
bool IsMarked(HeapTuple database, TupleDesc columns, Oid role) {
  bool is_null = false;
  const Datum value = heap_getattr(database, Anum_pg_database_datacl, columns, &is_null);
  // Nor can a TOAST table be read: the resolver will see for itself.
  if (is_null || VARATT_IS_EXTERNAL(DatumGetPointer(value))) {
    return !is_null;
  }
  Oid* roles = nullptr;
  const int count = aclmembers(DatumGetAclP(value), &roles);
  return std::find(roles, roles + count, role) != roles + count;
}

void LaunchResolvers() {
  for (CoordinatorSlot& slot : Shared().coordinators) {
    if (const Oid database = slot.database;
        OidIsValid(database) && !SearchSysCacheExists1(DATABASEOID, ObjectIdGetDatum(database))) {
      slot.database = InvalidOid;
    }
  }
  const Oid role = get_role_oid("pgquorum_coordinator", true);
  Relation databases = table_open(DatabaseRelationId, AccessShareLock);
  SysScanDesc scan = systable_beginscan(databases, InvalidOid, false, nullptr, 0, nullptr);
  while (HeapTuple tuple = systable_getnext(scan)) {
    if (OidIsValid(role) && IsMarked(tuple, databases->rd_att, role)) {
      ClaimSlot(reinterpret_cast<Form_pg_database>(GETSTRUCT(tuple))->oid);
    }
  }
  systable_endscan(scan);
  table_close(databases, AccessShareLock);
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

PGQUORUM_EXPORT void pgquorum_sharding_launcher_main(Datum /*argument*/) {
  pgquorum::sharding::ConnectWorker(InvalidOid);
  StartTransactionCommand();
  pgquorum::sharding::LaunchResolvers();
  CommitTransactionCommand();
}
