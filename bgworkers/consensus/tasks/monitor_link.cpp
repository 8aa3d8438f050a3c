#include "bgworkers/consensus/tasks/monitor_link.h"

extern "C" {
#include "storage/ipc.h"
#include "utils/memutils.h"
}

#include "bgworkers/consensus/postgres/postgres_guard.h"
#include "pgcommon/worker.h"

namespace pgquorum::consensus {
namespace {

constexpr failover::TimeNs kMonitorRestartTime = 2'000 * failover::kMs;
constexpr failover::TimeNs kStuckJobTime = 60'000 * failover::kMs;

}  // namespace

// May raise.
void MonitorLink::CreateMailbox() {
  dsm_segment* segment = dsm_create(sizeof(monitor::Mailbox), 0);
  dsm_pin_mapping(segment);
  before_shmem_exit(
      [](int /*code*/, Datum self) {
        reinterpret_cast<MonitorLink*>(DatumGetPointer(self))->Stop();
      },
      PointerGetDatum(this));
  segment_ = dsm_segment_handle(segment);
  mailbox_ = new (dsm_segment_address(segment)) monitor::Mailbox();
  mailbox_->layout = monitor::kMailboxLayout;
}

void MonitorLink::Start() {
  MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
  Status status = mailbox_ != nullptr
                      ? Status::Ok()
                      : Guarded("could not create its mailbox", [this] { CreateMailbox(); });
  MemoryContextSwitchTo(caller);
  if (status.ok()) {
    BackgroundWorker worker =
        pg::Helper(monitor::kLibrary, "pgquorum_monitor_main", "pgquorum monitor");
    worker.bgw_flags = BGWORKER_SHMEM_ACCESS;
    worker.bgw_start_time = BgWorkerStart_PostmasterStart;
    worker.bgw_main_arg = UInt32GetDatum(segment_);
    status = worker_.Start(worker);
  }
  started_ = status.ok();
  if (!std::exchange(warned_, !started_) && !started_) {
    ereport(WARNING,
            (errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
             errmsg("pgquorum: could not start the monitor worker, so this node sends no alerts"),
             errdetail("%s", status.message().c_str())));
  }
}

void MonitorLink::Stop() {
  if (started_) {
    mailbox_->monitor_latch.store(nullptr);
    worker_.Terminate();
  }
}

bool MonitorLink::Ended() {
  if (!started_ || worker_.Runs()) {
    return false;
  }
  started_ = false;
  mailbox_->monitor_latch.store(nullptr);
  return true;
}

bool MonitorLink::running() const {
  return started_ && mailbox_->monitor_latch.load() != nullptr;
}

MonitorLink::Results MonitorLink::Step(bool wanted, failover::TimeNs now) {
  Results results;
  const bool ended = Ended();
  bool stuck = false;
  for (std::size_t i = 0; mailbox_ != nullptr && i < posted_.size(); ++i) {
    monitor::JobSlot& slot = mailbox_->jobs[i];
    const monitor::SlotState state = slot.state.load();
    if (state == monitor::SlotState::kDone) {
      results.push_back(
          {posted_[i].claim, {slot.result, std::string(slot.error.view()), slot.retry_after_s}});
      slot.state.store(monitor::SlotState::kFree);
    } else if (state == monitor::SlotState::kPosted && ended) {
      results.push_back(
          {posted_[i].claim, {alerts::JobResult::Kind::kFailed, "the monitor worker has ended"}});
      slot.state.store(monitor::SlotState::kFree);
    } else if (state == monitor::SlotState::kPosted) {
      stuck = stuck || now - posted_[i].at > kStuckJobTime;
    }
  }
  if (!wanted || stuck) {
    Stop();
  } else if (!started_ && now >= next_start_) {
    next_start_ = now + kMonitorRestartTime;
    Start();
  }
  return results;
}

bool MonitorLink::Post(const alerts::Job& job, failover::TimeNs now) {
  const std::string bytes = alerts::Encode(job);
  for (std::size_t i = 0; running() && i < posted_.size(); ++i) {
    monitor::JobSlot& slot = mailbox_->jobs[i];
    if (slot.state.load() == monitor::SlotState::kFree) {
      posted_[i] = {job.claim, now};
      slot.size = static_cast<uint32_t>(bytes.copy(slot.job.data(), slot.job.size()));
      slot.state.store(monitor::SlotState::kPosted);
      SetLatch(mailbox_->monitor_latch.load());
      return true;
    }
  }
  return false;
}

}  // namespace pgquorum::consensus
