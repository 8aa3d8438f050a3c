#include "bgworkers/replication/shown_numbers.h"

extern "C" {
#include "commands/progress.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "utils/backend_progress.h"
#include "utils/backend_status.h"
}

#include "pgcommon/compat.h"

namespace pgquorum::replication::server {

namespace {

// The server's own commands have the numbers before this one; a later version may give it to one of
// its commands, so a mark stands in the last place as well.
constexpr auto kProgressCommand = static_cast<ProgressCommandType>(PROGRESS_COMMAND_COPY + 1);
constexpr int kMarkPlace = PGSTAT_NUM_PROGRESS_PARAM - 1;

}  // namespace

void ShowNumbers(int64_t mark, Oid about, const int64_t* numbers, int count) {
  pgstat_progress_start_command(kProgressCommand, about);
  pgstat_progress_update_param(kMarkPlace, mark);
  for (int i = 0; i < count; ++i) {
    pgstat_progress_update_param(i, numbers[i]);
  }
}

Datum ShownNumbersOfAll(FunctionCallInfo fcinfo, int64_t mark, int count) {
  InitMaterializedSRF(fcinfo, 0);
  auto* result = reinterpret_cast<ReturnSetInfo*>(fcinfo->resultinfo);
  for (int i = 1; i <= pgstat_fetch_stat_numbackends(); ++i) {
    LocalPgBackendStatus* local = compat::BackendStatusAt(i);
    if (local == nullptr || local->backendStatus.st_progress_command != kProgressCommand ||
        local->backendStatus.st_progress_param[kMarkPlace] != mark ||
        local->backendStatus.st_databaseid != MyDatabaseId) {
      continue;
    }
    const PgBackendStatus& backend = local->backendStatus;
    Datum values[2 + kMaxShownNumbers] = {Int32GetDatum(backend.st_procpid),
                                          ObjectIdGetDatum(backend.st_progress_command_target)};
    bool nulls[2 + kMaxShownNumbers] = {};
    for (int n = 0; n < count; ++n) {
      values[2 + n] = Int64GetDatum(backend.st_progress_param[n]);
    }
    tuplestore_putvalues(result->setResult, result->setDesc, values, nulls);
  }
  return Datum(0);
}

}  // namespace pgquorum::replication::server
