// Whether this member applies the Raft log. One that does not still reports, and streams, but would
// miss the next revoke or its own appointment.
#pragma once

#include <string>

#include "cluster/failover/coordinator_views.h"

namespace pgquorum::consensus {

class RaftProgress {
 public:
  static constexpr failover::TimeNs kPatience = 10'000 * failover::kMs;

  // Why the member is stuck; empty while it moves, or nobody is ahead.
  std::string Look(const failover::CoordinatorInputs& in) {
    const uint64_t applied = in.cluster.applied_index();
    const auto is_ahead = [&](const auto& member) {
      const failover::NodeReport* report = failover::FreshReport(in, member.first);
      return report != nullptr && report->applied_index > applied;
    };
    const bool behind = std::ranges::any_of(in.cluster.members(), is_ahead);
    if (!behind || applied != applied_ || !behind_) {
      since_ = in.now;
    }
    applied_ = applied;
    behind_ = behind;
    return in.now - since_ < kPatience ? ""
                                       : "its Raft log stands at entry " + std::to_string(applied) +
                                             ", while other members go on";
  }

 private:
  uint64_t applied_ = 0;
  bool behind_ = false;
  failover::TimeNs since_ = 0;
};

}  // namespace pgquorum::consensus

#include "base/pure.h"
