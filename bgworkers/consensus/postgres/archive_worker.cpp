#include "pgcommon/archive_mailbox.h"

extern "C" {
#include "utils/memutils.h"
}

#include "bgworkers/consensus/postgres/archive_worker.h"
#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "pgcommon/worker.h"

namespace pgquorum::consensus {

Status ArchiveWorker::Keep(bool wanted, failover::TimeNs now) {
  constexpr failover::TimeNs kStartInterval = 1000 * failover::kMs;
  pid_t pid = 0;
  if (handle_ != nullptr && GetBackgroundWorkerPid(handle_, &pid) == BGWH_STOPPED) {
    pfree(handle_);
    handle_ = nullptr;
  }
  if (!wanted) {
    if (handle_ != nullptr) {
      TerminateBackgroundWorker(handle_);
    }
    return Status::Ok();
  }
  if (handle_ == nullptr && now >= start_due_) {
    start_due_ = now + kStartInterval;
    MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
    last_start_ = Guarded("could not start the archive worker", [this] {
      BackgroundWorker worker =
          pg::Helper(shared::kArchiveModule, "pgquorum_archive_main", "pgquorum archiver");
      worker.bgw_flags = BGWORKER_SHMEM_ACCESS;
      worker.bgw_main_arg = Int32GetDatum(MyProcPid);
      worker.bgw_notify_pid = 0;  // only a process with a database connection can be notified
      RegisterDynamicBackgroundWorker(&worker, &handle_);
    });
    MemoryContextSwitchTo(caller);
    if (last_start_.ok() && handle_ == nullptr) {
      last_start_ = Status::Error("53400", "its worker needs a higher max_worker_processes");
    }
  }
  return last_start_;
}

}  // namespace pgquorum::consensus
