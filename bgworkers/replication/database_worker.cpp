#include "bgworkers/replication/database_worker.h"

#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
}

#include "pgcommon/pinned_settings.h"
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
  for (const PinnedSetting& setting : kPinnedSettings) {
    SetConfigOption(setting.name, setting.value, PGC_USERSET, PGC_S_OVERRIDE);
  }
  SetConfigOption("default_transaction_read_only", "off", PGC_USERSET, PGC_S_OVERRIDE);
}

}  // namespace pgquorum::replication::server
