#include "bgworkers/consensus/postgres/postgres_control.h"

#include <signal.h>

#include <cerrno>
#include <cstring>

#include "base/storage/files.h"
#include "pgcommon/own_signal.h"
#include "sqlstates.h"

extern "C" {
#include "postgres.h"

#include "miscadmin.h"
}

namespace pgquorum::consensus {

Status StopServer(StopMode mode) {
  if (SendOwnSignal(PostmasterPid, mode == StopMode::kFast ? SIGINT : SIGQUIT) != 0) {
    return Status::Error(sqlstate::kInternalError,
                         "could not signal the postmaster: " + identity::ErrnoText(errno));
  }
  return Status::Ok();
}

}  // namespace pgquorum::consensus
