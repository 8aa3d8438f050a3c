#include "cluster/fencing/watchdog_keeper.h"

#include <algorithm>

#include "cluster/failover/node_records.h"

#include "base/pure.h"

namespace pgquorum::fencing {

using failover::TimeNs;
using WatchdogMode = failover::Settings::WatchdogMode;

namespace {

constexpr TimeNs kOneSecond = 1000 * failover::kMs;
// Far below the shortest timeout, so that a crash of the server finds most of it left.
constexpr TimeNs kFeedInterval = 200 * failover::kMs;
constexpr TimeNs kArmRetry = 30 * kOneSecond;

}  // namespace

WatchdogOutput WatchdogKeeper::Step(const WatchdogInputs& in) {
  WatchdogOutput out;
  const bool enabled = in.cluster.settings().watchdog_mode != WatchdogMode::kOff;
  const bool guards = (in.writes || in.now < promoting_until_) && (enabled || !in.current);
  if (fed_at_ == 0) {
    fed_at_ = in.now;  // by an earlier worker, if at all
  }
  if (!guards) {
    Disarm();
  } else if (enabled && in.now < in.lease_deadline) {
    KeepAlive(in);
  } else if (device_.armed()) {
    const uint32_t timeout_s = timeout_s_ != 0 ? timeout_s_ : AllowedTimeout(in.cluster);
    out.demote = in.writes && in.now >= fed_at_ + timeout_s * kOneSecond / 2;
  }
  if (!enabled || (!guards && (in.now >= retry_at_ || in.path != path_))) {
    arm_problem_.clear();
  }
  out.record = NextRecord(in);
  if (device_.armed() || (enabled && guards)) {
    out.wake_at = in.now + kFeedInterval;
  } else if (enabled || FindWatchdog(in.cluster, self_)) {
    out.wake_at = in.now + kOneSecond;
  }
  return out;
}

Status WatchdogKeeper::BeforePromotion(const WatchdogInputs& in) {
  const WatchdogMode mode = in.cluster.settings().watchdog_mode;
  if (mode == WatchdogMode::kOff) {
    return Status::Ok();
  }
  Arm(in);
  promoting_until_ = in.now + kOneSecond;  // until the server's facts show the promotion
  if (mode == WatchdogMode::kRequired && !arm_problem_.empty()) {
    return Status::Error("55000", "the required watchdog is not usable: " + arm_problem_);
  }
  return Status::Ok();
}

// A longer timeout takes effect only when every later leader knows of it.
uint32_t WatchdogKeeper::AllowedTimeout(const failover::ClusterState& cluster) const {
  const uint32_t wanted = WatchdogSeconds(cluster.settings());
  const auto recorded = FindWatchdog(cluster, self_);
  return recorded && recorded->timeout_s != 0 ? std::min(wanted, recorded->timeout_s) : wanted;
}

void WatchdogKeeper::Arm(const WatchdogInputs& in) {
  path_ = in.path;
  tried_s_ = AllowedTimeout(in.cluster);
  arm_problem_ = device_.Arm(path_, tried_s_);
  timeout_s_ = arm_problem_.empty() ? tried_s_ : 0;
  fed_at_ = in.now;
  retry_at_ = in.now + kArmRetry;
}

void WatchdogKeeper::KeepAlive(const WatchdogInputs& in) {
  const bool changed = in.path != path_ || AllowedTimeout(in.cluster) != tried_s_;
  if (changed || (timeout_s_ == 0 && (arm_problem_.empty() || in.now >= retry_at_))) {
    Arm(in);
  } else if (timeout_s_ != 0 && device_.Feed().empty()) {
    fed_at_ = in.now;
  } else if (timeout_s_ != 0) {
    Disarm();
    Arm(in);
  }
}

void WatchdogKeeper::Disarm() {
  if (device_.armed()) {
    device_.Disarm();
  }
  timeout_s_ = 0;
}

std::optional<failover::PutRecord> WatchdogKeeper::NextRecord(const WatchdogInputs& in) {
  // What an earlier worker armed it with is not known, so its record stands.
  if (!in.current || in.now < propose_at_ || (device_.armed() && timeout_s_ == 0)) {
    return std::nullopt;
  }
  std::string value;
  if (in.cluster.settings().watchdog_mode != WatchdogMode::kOff) {
    failover::WatchdogRecord record;
    record.problem =
        timeout_s_ != 0 || !arm_problem_.empty() ? arm_problem_ : device_.Probe(in.path);
    if (record.problem.empty()) {
      record.timeout_s = std::max(timeout_s_, WatchdogSeconds(in.cluster.settings()));
    }
    value = Encode(record);
  }
  const std::string key = failover::NodeKey(self_);
  const failover::Record* stored = in.cluster.records().Find(failover::kWatchdogSpace, key);
  if (value == (stored != nullptr ? stored->value : "")) {
    return std::nullopt;
  }
  propose_at_ = in.now + kFeedInterval;
  return failover::PutRecord{failover::kWatchdogSpace, key, value,
                             stored != nullptr ? stored->version : 0, std::nullopt};
}

}  // namespace pgquorum::fencing
