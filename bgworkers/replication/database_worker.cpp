#include "bgworkers/replication/database_worker.h"

#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
}

#include "pgcommon/login_setting.h"
#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

void BeginDatabaseWorker() {
  pqsignal(SIGHUP, SignalHandlerForConfigReload);
  pqsignal(SIGTERM, die);
  BackgroundWorkerUnblockSignals();
  Oid database = InvalidOid;
  memcpy(&database, MyBgworkerEntry->bgw_extra, sizeof(database));
  compat::DisableTransactionTimeout();
  BackgroundWorkerInitializeConnectionByOid(database, InvalidOid, 0);
  PinSettings();
}

void PinSettings() {
  pg::PinWorkerSettings();
}

}  // namespace pgquorum::replication::server
