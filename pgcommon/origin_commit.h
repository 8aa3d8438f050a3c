// The commit that advances a replication origin.
#pragma once

#include <utility>

#include "pgcommon/pg.h"

extern "C" {
#include "access/xact.h"
#include "commands/trigger.h"
#include "replication/origin.h"
#include "storage/ipc.h"
}

namespace pgquorum::pg {

inline void ClearOriginLsn(int /*code*/, Datum /*argument*/) {
  replorigin_session_origin_lsn = InvalidXLogRecPtr;
}

// From PostgreSQL 16 an abort stores the position too, also that of a trigger's subtransaction.
inline void CommitWithPosition(RepOriginId origin, XLogRecPtr end) {
  replorigin_session_origin = origin;
  AfterTriggerFireDeferred();
  if (static bool registered = false; !std::exchange(registered, true)) {
    before_shmem_exit(ClearOriginLsn, 0);
  }
  replorigin_session_origin_lsn = end;
  PG_TRY();
  { CommitTransactionCommand(); }
  PG_FINALLY();
  { ClearOriginLsn(0, 0); }
  PG_END_TRY();
}

}  // namespace pgquorum::pg
