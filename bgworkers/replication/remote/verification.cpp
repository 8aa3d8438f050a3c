// What system.verify_convergence() needs of the server: a position that every write up to now is
// behind, and a place where other sessions see how far it is.
#include "pgcommon/pg.h"

extern "C" {
#include "access/xlog.h"
#include "replication/message.h"
#include "utils/backend_progress.h"
#include "utils/memutils.h"
#include "utils/pg_lsn.h"
}

#include "bgworkers/replication/send/output_plugin.h"
#include "bgworkers/replication/send/peer_positions.h"
#include "bgworkers/replication/shown_numbers.h"
#include "pgcommon/compat_replication.h"
#include "pgcommon/capabilities.h"

namespace pgquorum::replication::server {

namespace {

constexpr int64_t kMark = 0x70677665;
constexpr int kNumbers = 5;  // tables, tables done, rows, rows done, rows that differ

// PostgreSQL ends a progress report at an abort, but not at a commit.
void EndProgressWithTransaction() {
  static MemoryContextCallback callback = {};
  if (callback.func == nullptr) {
    callback.func = [](void*) {
      pgstat_progress_end_command();
      callback.func = nullptr;
    };
    MemoryContextRegisterResetCallback(TopTransactionContext, &callback);
  }
}

}  // namespace

}  // namespace pgquorum::replication::server

// The end of a record that is written and flushed now. Who has applied up to here has applied every
// transaction that could be seen before.
PGQUORUM_FUNCTION(pgquorum_wal_barrier) {
  using namespace pgquorum::replication::server;
  XLogRecPtr end = pgquorum::compat::LogMessage(kBarrierPrefix, "", 0, false);
  XLogFlush(end);
  WakeDecoder();
  PG_RETURN_LSN(end);
}

PGQUORUM_FUNCTION(pgquorum_report_verification) {
  using namespace pgquorum::replication::server;
  int64_t numbers[kNumbers];
  for (int i = 0; i < kNumbers; ++i) {
    numbers[i] = PG_GETARG_INT64(i + 1);
  }
  ShowNumbers(kMark, PG_GETARG_OID(0), numbers, kNumbers);
  EndProgressWithTransaction();
  PG_RETURN_VOID();
}

PGQUORUM_STATUS_FUNCTION(pgquorum_verifications_under_way) {
  using namespace pgquorum::replication::server;
  return ShownNumbersOfAll(fcinfo, kMark, kNumbers);
}
