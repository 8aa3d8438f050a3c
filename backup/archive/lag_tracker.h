// The age of the oldest commit that the archive lacks.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>

#include "backup/archive/wal_file.h"

namespace pgquorum::archive {

class LagTracker {
 public:
  // Later segments share the last sample, which overstates their age.
  static constexpr std::size_t kMaxSamples = 4096;

  explicit LagTracker(uint64_t segment_size) : segment_size_(segment_size) {}

  // Commits reach up to `end`, and those that are new were made no earlier than `since`.
  void Committed(failover::Lsn end, failover::TimeNs since) {
    if (end <= newest_) {
      return;
    }
    newest_ = end;
    const uint64_t segment = (end.value() - 1) / segment_size_;
    if (samples_.size() == kMaxSamples) {
      samples_.back().segment = segment;
    } else if (samples_.empty() || samples_.back().segment < segment) {
      samples_.push_back({segment, since});
    }
  }

  void Archived(failover::Lsn position) {
    while (!samples_.empty() && samples_.front().segment < position.value() / segment_size_) {
      samples_.pop_front();
    }
  }

  failover::TimeNs Lag(failover::TimeNs now) const {
    return samples_.empty() ? 0 : now - samples_.front().since;
  }

 private:
  struct Sample {
    uint64_t segment;
    failover::TimeNs since;
  };

  uint64_t segment_size_;
  failover::Lsn newest_;
  std::deque<Sample> samples_;
};

}  // namespace pgquorum::archive

#include "base/pure.h"
