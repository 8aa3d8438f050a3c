// The background worker that archives into the backup repository where archive_mode is off, and
// PostgreSQL therefore runs no archiver. Main thread only.
#pragma once

#include "base/status.h"
#include "bgworkers/consensus/postgres/postgres_helper.h"
#include "cluster/failover/ids.h"

namespace pgquorum::consensus {

class ArchiveWorker {
 public:
  // Starts it, also again, or ends it. 53400 while no worker slot is free.
  Status Keep(bool wanted, failover::TimeNs now);

 private:
  HelperProcess process_;
  failover::TimeNs start_due_ = 0;
  Status last_start_;
};

}  // namespace pgquorum::consensus
