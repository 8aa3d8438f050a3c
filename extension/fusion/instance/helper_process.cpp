#include "extension/fusion/instance/helper_process.h"

#include "pgcommon/pg.h"

extern "C" {
#include "postmaster/interrupt.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "utils/guc.h"
#include "utils/wait_event.h"
}

#include "pgcommon/compat.h"
#include "pgcommon/worker.h"

namespace pgquorum::fusion::server {

bool HelperProcess::Start(Mailbox& mailbox, std::size_t place, const char* function,
                          const char* type) {
  BackgroundWorker worker = pg::Helper("pgquorum", function, type);
  worker.bgw_start_time = BgWorkerStart_ConsistentState;
  worker.bgw_notify_pid = 0;
  worker.bgw_main_arg = UInt64GetDatum(place);
  mailbox.busy.store(false);
  mailbox.dismissed.store(false);
  mailbox.process.store(-1);
  mailbox_ = &mailbox;
  unused_ticks_ = 0;
  return RegisterDynamicBackgroundWorker(&worker, &handle_);
}

void HelperProcess::Wake() const {
  if (process() >= 0) {
    SetLatch(&ProcGlobal->allProcs[process()].procLatch);
  }
}

void HelperProcess::Order() {
  unused_ticks_ = 0;
  mailbox_->busy.store(true);
  Wake();
}

void HelperProcess::Cancel() const {
  if (pid_t pid = 0; process() >= 0 && GetBackgroundWorkerPid(handle_, &pid) == BGWH_STARTED) {
    kill(pid, SIGINT);
  }
}

void HelperProcess::Dismiss() {
  mailbox_->dismissed.store(true);
  Wake();
}

void HelperProcess::TickUnused() {
  constexpr int kLingerTicks = 10;  // far less than DROP DATABASE waits for it
  if (serves() && ++unused_ticks_ > kLingerTicks) {
    Dismiss();
  }
}

bool HelperProcess::HasEnded() {
  if (pid_t pid = 0; !started() || GetBackgroundWorkerPid(handle_, &pid) != BGWH_STOPPED) {
    return false;
  }
  pfree(handle_);
  handle_ = nullptr;
  return true;
}

bool AwaitOrder(Mailbox& mailbox) {
  constexpr long kLookMs = 100;  // the end of the service sets no latch
  mailbox.process.store(compat::MyProcNumber());
  while (!mailbox.dismissed.load() && !Member().service.stopped.load()) {
    CHECK_FOR_INTERRUPTS();
    if (ConfigReloadPending != 0) {
      ConfigReloadPending = 0;
      ProcessConfigFile(PGC_SIGHUP);
    }
    if (mailbox.busy.load()) {
      return true;
    }
    WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, kLookMs, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
  }
  return false;
}

void FinishOrder(Mailbox& mailbox) {
  mailbox.busy.store(false);
  ServerWaits().WakeService();
}

}  // namespace pgquorum::fusion::server
