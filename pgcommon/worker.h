// Background workers that a process starts while the server runs.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "miscadmin.h"
#include "postmaster/bgworker.h"
}

namespace pgquorum::pg {

// Runs `function` of `library` and may connect to a database. Its name is its type until another is
// given. The server does not start it again: this process does, which hears of its start and end.
inline BackgroundWorker Helper(const char* library, const char* function, const char* type) {
  BackgroundWorker worker = {};
  strlcpy(worker.bgw_library_name, library, BGW_MAXLEN);
  strlcpy(worker.bgw_function_name, function, BGW_MAXLEN);
  strlcpy(worker.bgw_type, type, BGW_MAXLEN);
  strlcpy(worker.bgw_name, type, BGW_MAXLEN);
  worker.bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION;
  worker.bgw_start_time = BgWorkerStart_RecoveryFinished;
  worker.bgw_restart_time = BGW_NEVER_RESTART;
  worker.bgw_notify_pid = MyProcPid;
  return worker;
}

}  // namespace pgquorum::pg
