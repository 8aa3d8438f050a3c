// When a node checks its own listener, and how many failures in a row make it count as dead.
#pragma once

#include <algorithm>
#include <cstdint>

#include "cluster/policy/probe_policy.h"

namespace pgquorum::consensus {

class HealthChecks {
 public:
  // A connection that stays unanswered fails one check in each such time. It is kept open
  // meanwhile, so that a slow answer still counts.
  static constexpr failover::TimeNs kCheckTimeout = 1000 * failover::kMs;

  void SetLimit(int64_t failures) { limit_ = failures; }

  bool Due(failover::TimeNs now, bool postmaster_stopped) const {
    return !waiting_ &&
           (began_at_ == 0 || now - began_at_ >= ProbeInterval(failures_ == 0, postmaster_stopped));
  }
  void Begin(failover::TimeNs now) {
    waiting_ = true;
    began_at_ = now;
  }
  void End(failover::TimeNs now, bool answered) {
    waiting_ = false;
    failures_ = answered ? 0 : failures_ + std::max<int64_t>(1, (now - began_at_) / kCheckTimeout);
  }

  bool waiting() const { return waiting_; }
  // After which a connection is given up.
  failover::TimeNs timeout() const { return limit_ * kCheckTimeout; }
  bool healthy() const { return failures_ < limit_; }

 private:
  int64_t limit_ = 3;
  int64_t failures_ = 0;
  failover::TimeNs began_at_ = 0;
  bool waiting_ = false;
};

}  // namespace pgquorum::consensus

#include "base/pure.h"
