#include "bgworkers/consensus/postgres/postgres_helper.h"

#include <string>
#include <utility>

#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "pgcommon/worker.h"

extern "C" {
#include "utils/memutils.h"
}

namespace pgquorum::consensus {

Status HelperProcess::Start(const BackgroundWorker& description) {
  BackgroundWorker worker = description;
  worker.bgw_notify_pid = 0;  // only a process with a database connection can be notified
  MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
  const Status status = Guarded("could not start a background worker",
                                [&] { RegisterDynamicBackgroundWorker(&worker, &handle_); });
  MemoryContextSwitchTo(caller);
  return status.ok() && handle_ == nullptr
             ? Status::Error("53400", "its worker needs a higher max_worker_processes")
                   .WithDetail(std::string("No slot is free for \"") + worker.bgw_type + "\".")
             : status;
}

bool HelperProcess::Runs() {
  pid_t pid = 0;
  if (handle_ != nullptr && GetBackgroundWorkerPid(handle_, &pid) == BGWH_STOPPED) {
    Forget();
  }
  return handle_ != nullptr;
}

void HelperProcess::Terminate() {
  if (handle_ != nullptr) {
    TerminateBackgroundWorker(handle_);
  }
}

void HelperProcess::Forget() {
  if (handle_ != nullptr) {
    pfree(std::exchange(handle_, nullptr));
  }
}

}  // namespace pgquorum::consensus
