// The circuit breaker and the counters of one channel on one node.
#pragma once

#include <cstdint>

#include "monitoring/alerts/catalog.h"
#include "monitoring/alerts/job.h"

namespace pgquorum::alerts {

class Breaker {
 public:
  static constexpr uint32_t kThreshold = 5;  // failures in a row
  static constexpr TimeNs kOpenTime = 30'000 * kMs;
  static constexpr std::size_t kParallelJobs = 4;

  struct Counters {
    uint64_t sent = 0;
    uint64_t failed_attempts = 0;
    uint64_t trips = 0;
  };

  bool tripped() const { return failures_ >= kThreshold; }
  // Jobs that may be under way: none while it is open, then a single probe.
  std::size_t Allowance(TimeNs now) const {
    if (!tripped()) {
      return kParallelJobs;
    }
    return now - failed_at_ >= kOpenTime ? 1 : 0;
  }
  // Retries that began to wait before this time are due at once.
  TimeNs recovered_at() const { return recovered_at_; }
  const Counters& counters() const { return counters_; }

  void Note(JobResult::Kind result, TimeNs now) {
    ++(result == JobResult::Kind::kSent ? counters_.sent : counters_.failed_attempts);
    if (result == JobResult::Kind::kFailed || result == JobResult::Kind::kUnreachable) {
      failed_at_ = now;
      counters_.trips += ++failures_ == kThreshold ? 1 : 0;
    } else if (tripped()) {
      Reset(now);
    } else {
      failures_ = 0;
    }
  }

  void Reset(TimeNs now) {
    failures_ = 0;
    recovered_at_ = now;
  }

 private:
  uint32_t failures_ = 0;
  TimeNs failed_at_ = 0;
  TimeNs recovered_at_ = 0;
  Counters counters_;
};

}  // namespace pgquorum::alerts

#include "base/pure.h"
