// The monitor worker: carries out the jobs that the consensus worker posts. It decides nothing and
// keeps nothing, so that waiting for a mail server never delays a failover.
#include "bgworkers/monitor/mailbox.h"

extern "C" {
#include "fmgr.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/wait_event.h"
}

#include <algorithm>
#include <csignal>
#include <memory>

#include "bgworkers/monitor/transfer.h"
#include "pgcommon/compat_module.h"

namespace pgquorum::monitor {
namespace {

// While transfers run, a new job or a signal waits at most this long.
constexpr int kPollMs = 20;

// libcurl resolves names in threads, which inherit the signal mask. SIGQUIT only calls _exit().
class BlockedSignals {
 public:
  BlockedSignals() {
    sigset_t all;
    sigfillset(&all);
    sigdelset(&all, SIGQUIT);
    pthread_sigmask(SIG_BLOCK, &all, &before_);
  }
  ~BlockedSignals() { pthread_sigmask(SIG_SETMASK, &before_, nullptr); }
  BlockedSignals(const BlockedSignals&) = delete;
  BlockedSignals& operator=(const BlockedSignals&) = delete;

 private:
  sigset_t before_{};
};

class Courier {
 public:
  Courier(Mailbox& mailbox, CURLM* multi) : mailbox_(mailbox), multi_(multi) {}

  // Returns whether transfers are still running.
  bool Turn() {
    const BlockedSignals blocked;
    for (std::size_t i = 0; i < transfers_.size(); ++i) {
      if (transfers_[i] == nullptr && mailbox_.jobs[i].state.load() == SlotState::kPosted) {
        Begin(i);
      }
    }
    int running = 0;
    curl_multi_perform(multi_, &running);
    int waiting = 0;
    while (const CURLMsg* message = curl_multi_info_read(multi_, &waiting)) {
      End(message->easy_handle, message->data.result);
    }
    if (running > 0) {
      curl_multi_poll(multi_, nullptr, 0, kPollMs, nullptr);
    }
    return running > 0;
  }

 private:
  void Begin(std::size_t index) {
    const JobSlot& slot = mailbox_.jobs[index];
    const std::optional<alerts::Job> job = alerts::DecodeJob({slot.job.data(), slot.size});
    auto transfer = job ? std::make_unique<Transfer>(*job) : nullptr;
    if (transfer == nullptr || transfer->handle() == nullptr ||
        curl_multi_add_handle(multi_, transfer->handle()) != CURLM_OK) {
      return Answer(index, {alerts::JobResult::Kind::kUnreachable, "libcurl refuses the transfer"});
    }
    transfers_[index] = std::move(transfer);
  }

  void End(CURL* handle, CURLcode code) {
    for (std::size_t i = 0; i < transfers_.size(); ++i) {
      if (transfers_[i] != nullptr && transfers_[i]->handle() == handle) {
        Answer(i, transfers_[i]->Judge(code));
        curl_multi_remove_handle(multi_, handle);
        transfers_[i].reset();
        return;
      }
    }
  }

  void Answer(std::size_t index, const alerts::JobResult& result) {
    JobSlot& slot = mailbox_.jobs[index];
    slot.result = result.kind;
    slot.retry_after_s = result.retry_after_s;
    slot.error.Set(result.error);
    slot.state.store(SlotState::kDone);
  }

  Mailbox& mailbox_;
  CURLM* multi_;
  std::array<std::unique_ptr<Transfer>, alerts::kMaxJobs> transfers_;
};

Mailbox& AttachMailbox(Datum handle) {
  dsm_segment* segment = dsm_attach(DatumGetUInt32(handle));
  if (segment == nullptr) {
    proc_exit(0);  // the consensus worker has ended
  }
  auto* mailbox = static_cast<Mailbox*>(dsm_segment_address(segment));
  if (mailbox->layout != kMailboxLayout) {
    ereport(FATAL, (errmsg("pgquorum: the monitor library does not match the running server"),
                    errhint("Restart the server to finish the upgrade.")));
  }
  return *mailbox;
}

void RunMonitor(Mailbox& mailbox) {
  CURLM* multi = curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK ? curl_multi_init() : nullptr;
  if (multi == nullptr) {
    ereport(FATAL, (errmsg("pgquorum: could not initialize libcurl")));
  }
  // Never destroyed: closing an SMTP connection at exit would wait for its server.
  Courier& courier = *new Courier(mailbox, multi);
  mailbox.monitor_latch.store(MyLatch);
  while (!ShutdownRequestPending) {
    if (ConfigReloadPending) {
      ConfigReloadPending = false;
      ProcessConfigFile(PGC_SIGHUP);
    }
    const int timeout = courier.Turn() ? WL_TIMEOUT : 0;
    WaitLatch(MyLatch, WL_LATCH_SET | WL_EXIT_ON_PM_DEATH | timeout, 0, PG_WAIT_EXTENSION);
    ResetLatch(MyLatch);
  }
}

}  // namespace
}  // namespace pgquorum::monitor

PGQUORUM_EXPORT const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void);
const Pg_magic_struct* PG_MAGIC_FUNCTION_NAME(void) {
  static const Pg_magic_struct magic = PGQUORUM_MAGIC_DATA;
  return &magic;
}

PGQUORUM_EXPORT void pgquorum_monitor_main(Datum argument);
void pgquorum_monitor_main(Datum argument) {
  pqsignal(SIGHUP, SignalHandlerForConfigReload);
  pqsignal(SIGTERM, SignalHandlerForShutdownRequest);
  BackgroundWorkerUnblockSignals();
  int exit_code = 0;
  try {
    pgquorum::monitor::RunMonitor(pgquorum::monitor::AttachMailbox(argument));
  } catch (...) {
    exit_code = 1;  // out of memory; the consensus worker starts another
  }
  proc_exit(exit_code);
}
