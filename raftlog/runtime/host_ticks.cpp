// raft::Host: the core's clock. At rest its thread wakes once for each heartbeat.
#include <algorithm>
#include <utility>

#include "raftlog/runtime/host_impl.h"

#include "base/pure.h"

namespace pgquorum::raft {
namespace {

constexpr uint64_t kTicksOfAStatusAtRest = 8;

}  // namespace

Host::Impl::Clock::time_point Host::Impl::WakeAt() const {
  return next_tick_ + std::chrono::nanoseconds(quiet_ticks_ * options_.raft.tick_ns);
}

uint32_t Host::Impl::QuietTicks() const {
  const bool at_rest = fatal_.ok() && waiters_.empty() && forwards_.empty() && reads_.empty() &&
                       readings_.empty() && !snapshot_busy_ && !making_spares_ &&
                       appended_ == appended_at_tick_;
  return at_rest ? core_->QuietTicks() : 0;
}

// Before every input: a timer that the input starts must not count time that passed before it.
void Host::Impl::MakeQuietTicks() {
  for (; quiet_ticks_ > 0 && Clock::now() >= next_tick_; --quiet_ticks_) {
    core_->Tick(BootTimeNs());
    next_tick_ += std::chrono::nanoseconds(options_.raft.tick_ns);
    last_boottime_ns_ += options_.raft.tick_ns;
    ++ticks_;
  }
}

// Late ticks are not made up for: timers that run a little slow are safe, a burst of ticks would
// start elections.
bool Host::Impl::MaybeTick() {
  Clock::time_point now = Clock::now();
  if (quiet_ticks_ > 0 || now < next_tick_ || !fatal_.ok()) {
    if (!fatal_.ok() && now >= next_tick_) {
      next_tick_ = now + std::chrono::nanoseconds(options_.raft.tick_ns);
    }
    return false;
  }
  uint64_t boottime = BootTimeNs();
  uint64_t slept = (boottime - std::min(boottime, last_boottime_ns_)) / options_.raft.tick_ns;
  if (slept > options_.stall_ticks) {
    ++stalls_;
    core_->NoteStall(slept);
  }
  last_boottime_ns_ = boottime;
  core_->SetFitToLead(!options_.fit_to_lead || options_.fit_to_lead());
  core_->Tick(boottime);
  next_tick_ += std::chrono::nanoseconds(options_.raft.tick_ns);
  if (next_tick_ <= now) {
    next_tick_ = now + std::chrono::nanoseconds(options_.raft.tick_ns);
  }
  ++ticks_;
  ExpireWaiters();
  MaybeSnapshot();
  PrepareSpares();
  // A status copies all histograms, and at rest little of it changes.
  if (std::exchange(stirred_, false) || ticks_ - published_at_ >= kTicksOfAStatusAtRest) {
    published_at_ = ticks_;
    PublishStatus();
  }
  return true;
}

}  // namespace pgquorum::raft
