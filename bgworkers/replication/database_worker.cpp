#include "bgworkers/replication/database_worker.h"

#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
}

namespace pgquorum::replication::server {

void BeginDatabaseWorker() {
  pqsignal(SIGHUP, SignalHandlerForConfigReload);
  pqsignal(SIGTERM, die);
  BackgroundWorkerUnblockSignals();
  Oid database = InvalidOid;
  memcpy(&database, MyBgworkerEntry->bgw_extra, sizeof(database));
  BackgroundWorkerInitializeConnectionByOid(database, InvalidOid, 0);
  SetConfigOption("default_transaction_isolation", "read committed", PGC_USERSET, PGC_S_OVERRIDE);
}

void SetTextForms() {
  static const char* const kForms[][2] = {
      {"bytea_output", "hex"},     {"datestyle", "ISO"},
      {"extra_float_digits", "3"}, {"intervalstyle", "postgres"},
      {"lc_monetary", "C"},        {"search_path", "pg_catalog, pg_temp"},
      {"timezone", "UTC"}};
  for (const auto& form : kForms) {
    SetConfigOption(form[0], form[1], PGC_USERSET, PGC_S_OVERRIDE);
  }
}

}  // namespace pgquorum::replication::server
