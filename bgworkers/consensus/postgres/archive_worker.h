// The background worker that archives into the backup repository where archive_mode is off, and
// PostgreSQL therefore runs no archiver. Main thread only.
#pragma once

#include "base/status.h"
#include "cluster/failover/ids.h"

struct BackgroundWorkerHandle;

namespace pgquorum::consensus {

class ArchiveWorker {
 public:
  // Starts it, also again, or ends it. 53400 while no worker slot is free.
  Status Keep(bool wanted, failover::TimeNs now);

 private:
  BackgroundWorkerHandle* handle_ = nullptr;
  failover::TimeNs start_due_ = 0;
  Status last_start_;
};

}  // namespace pgquorum::consensus
