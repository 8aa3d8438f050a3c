#include "pgcommon/archive_mailbox.h"

#include "bgworkers/consensus/postgres/archive_worker.h"
#include "pgcommon/worker.h"

namespace pgquorum::consensus {

Status ArchiveWorker::Keep(bool wanted, failover::TimeNs now) {
  constexpr failover::TimeNs kStartInterval = 1000 * failover::kMs;
  if (!wanted) {
    process_.Terminate();
    return Status::Ok();
  }
  if (!process_.Runs() && now >= start_due_) {
    start_due_ = now + kStartInterval;
    BackgroundWorker worker =
        pg::Helper(shared::kArchiveModule, "pgquorum_archive_main", "pgquorum archiver");
    worker.bgw_flags = BGWORKER_SHMEM_ACCESS;
    worker.bgw_start_time = BgWorkerStart_ConsistentState;
    worker.bgw_main_arg = Int32GetDatum(MyProcPid);
    last_start_ = process_.Start(worker);
  }
  return last_start_;
}

}  // namespace pgquorum::consensus
