#include "cluster/failover/login_prober.h"

#include <algorithm>
#include <utility>

#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/login_evidence.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr TimeNs kShortestCheck = 500 * kMs;
constexpr TimeNs kQuietTime = 1000 * kMs;
// A server without a free connection has better uses for the next one.
constexpr TimeNs kBusyInterval = 10'000 * kMs;
// An attempt that has run for so many check times says that the server is busy.
constexpr int64_t kChecksUntilBusy = 4;
// A doubt that outlasts so many proofs has found no successor.
constexpr uint32_t kHastyProofs = 10;
constexpr std::size_t kMaxErrorLength = 200;

// The start of the member that should admit logins now; zero: none.
BootId BootToTry(const CoordinatorInputs& in, const Member& member) {
  const NodeReport* report = FreshReport(in, member.id);
  const bool open = report != nullptr && member.data() && member.info.voting &&
                    member.state == MemberState::kActive && report->repair == Repair::kNone &&
                    (report->pg == PgState::kStandby || report->pg == PgState::kPromoting ||
                     report->pg == PgState::kPrimary);
  return open ? report->boot : BootId();
}

}  // namespace

TimeNs LoginCheckTime(const Settings& settings) {
  return std::max(kShortestCheck, settings.failure_timeout / 2);
}

void LoginProber::NoteTimes(const CoordinatorInputs& in) {
  const Appointment& app = in.cluster.appointment();
  if (app.timeline != appointment_) {
    appointment_ = app.timeline;
    appointed_at_ = in.now;
  }
  const bool changing = in.cluster.recruiting() || !app.settled;
  if (changing) {
    quiet_until_ = in.now + kQuietTime;
  }
  const NodeReport* own = AnyReport(in, self_);
  if (changing || streamed_at_ == 0 || own == nullptr || own->upstream != app.node ||
      own->readiness.replay_delayed ||
      (own->receiver_running && !own->readiness.receiver_connecting)) {
    streamed_at_ = in.now;
  }
}

bool LoginProber::LacksStreamFrom(const CoordinatorInputs& in, NodeId node) const {
  return node == in.cluster.appointment().node && in.now - streamed_at_ >= kQuietTime;
}

// The coordinator may be about to stop the primary or the appointed node.
bool LoginProber::WantsProofOf(const CoordinatorInputs& in, NodeId node) const {
  const Appointment& app = in.cluster.appointment();
  if (in.cluster.recruiting() || !in.cluster.IsPrimaryCluster()) {
    return false;
  }
  if (!app.settled) {
    return in.now - appointed_at_ >= in.cluster.settings().appointment_timeout;
  }
  const NodeReport* primary = FreshReport(in, app.node);
  if (node == app.node || primary == nullptr) {
    return false;
  }
  const FailoverRequest* request = in.cluster.PendingRequest();
  const bool switchover = request != nullptr && request->verb.kind == RequestKind::kSwitchover &&
                          request != in.cluster.PendingHandover() && !request->draining &&
                          (!request->verb.target || request->verb.target == node);
  return switchover || !primary->listener_ok || !primary->wal_writable ||
         MajorityLockedOut(in, /*lasting=*/false);
}

void LoginProber::Update(const CoordinatorInputs& in, NodeId node, Target& target) const {
  if (const BootId boot = BootToTry(in, *in.cluster.FindMember(node)); boot != target.boot) {
    const bool running = target.running;
    target = Target();
    target.boot = boot;
    target.running = target.obsolete = running;
  }
  if (!target.boot) {
    return;
  }
  std::set<NodeId> complainers;
  for (const Attempt& attempt : AttemptsAt(in, node)) {
    if (attempt.by->id != self_ && IsFailure(attempt.login->outcome)) {
      complainers.insert(attempt.by->id);
    }
  }
  const bool new_complaint = !std::ranges::includes(target.complainers, complainers);
  target.complainers = std::move(complainers);
  target.due = target.due || (new_complaint && target.failures == 0);
  if (const bool wanted = WantsProofOf(in, node); wanted != target.wants_proof) {
    target.wants_proof = target.due = wanted;
    target.proves = false;
    target.proofs = 0;
    if (target.last) {
      target.last->proof = false;
    }
  }
  if (target.running && !target.obsolete &&
      in.now - target.began_at >= kChecksUntilBusy * LoginCheckTime(in.cluster.settings())) {
    target.failures = 0;
    target.last = Login{target.boot, LoginOutcome::kBusy, false, false, "no answer yet"};
  }
}

TimeNs LoginProber::Interval(const CoordinatorInputs& in, NodeId node, const Target& target) const {
  const TimeNs check = LoginCheckTime(in.cluster.settings());
  const TimeNs watch = std::max(check, kWatchInterval);
  if (target.wants_proof) {
    return target.proofs < kHastyProofs ? check : watch;
  }
  if (target.failures > 0) {
    return target.failures < failure_limit_ ? check : watch;
  }
  // Each attempt of a witness leaves a line in the server's log.
  if (!in.cluster.FindMember(self_)->data()) {
    return target.complainers.empty() ? kNever : watch;
  }
  if (in.now < quiet_until_) {
    return kNever;
  }
  if (!target.last) {
    return 0;
  }
  if (target.last->outcome == LoginOutcome::kBusy) {
    return kBusyInterval;
  }
  const auto watches = [this](const Attempt& attempt) {
    return attempt.by->id < self_ && attempt.by->data() && !IsFailure(attempt.login->outcome);
  };
  const bool watched =
      node == in.cluster.appointment().node &&
      (LacksStreamFrom(in, node) || std::ranges::none_of(AttemptsAt(in, node), watches));
  return watched ? watch : kCalmLoginInterval;
}

std::vector<LoginOrder> LoginProber::Step(const CoordinatorInputs& in) {
  due_ = kNever;
  const Member* self = in.cluster.FindMember(self_);
  const bool active = self != nullptr && MakesLogins(in.cluster, *self);
  for (auto& [id, target] : targets_) {
    if (!active || in.cluster.FindMember(id) == nullptr) {
      target.boot = BootId();
      target.last.reset();
      target.obsolete = true;
    }
  }
  std::erase_if(targets_, [](const auto& t) { return !t.second.boot && !t.second.running; });
  if (!active) {
    return {};
  }
  failure_limit_ = in.cluster.settings().health_check_failures;
  NoteTimes(in);
  std::vector<LoginOrder> orders;
  for (const auto& [id, member] : in.cluster.members()) {
    if (id == self_) {
      continue;
    }
    Target& target = targets_[id];
    Update(in, id, target);
    if (!target.boot || target.running) {
      continue;
    }
    if (const TimeNs interval = Interval(in, id, target);
        !target.due && in.now - target.began_at < interval) {
      if (target.failures > 0 || target.wants_proof) {
        due_ = std::min(due_, target.began_at + interval);
      }
      continue;
    }
    target.running = true;
    target.obsolete = target.due = false;
    target.proves = target.wants_proof;
    target.proofs += target.proves ? 1 : 0;
    target.began_at = in.now;
    const bool doubted = target.failures > 0 && self->data();
    orders.push_back({id, target.proves || doubted || LacksStreamFrom(in, id)});
  }
  return orders;
}

void LoginProber::Finish(NodeId node, LoginOutcome outcome, std::string error) {
  const auto found = targets_.find(node);
  if (found == targets_.end()) {
    return;
  }
  Target& target = found->second;
  target.running = false;
  if (target.obsolete) {
    return;
  }
  target.failures = IsFailure(outcome) ? target.failures + 1 : 0;
  error.resize(std::min(error.size(), kMaxErrorLength));
  target.last = Login{target.boot, outcome, target.failures >= failure_limit_, target.proves,
                      std::move(error)};
}

std::map<NodeId, Login> LoginProber::Last() const {
  std::map<NodeId, Login> last;
  for (const auto& [id, target] : targets_) {
    if (target.last) {
      last.emplace(id, *target.last);
    }
  }
  return last;
}

}  // namespace pgquorum::failover
