// The background worker that archives into the backup repository where PostgreSQL runs no archiver:
// with archive_mode = off, and in a standby cluster. Main thread only.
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
