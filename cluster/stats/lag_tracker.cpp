#include "cluster/stats/lag_tracker.h"

#include <algorithm>

#include "base/pure.h"

namespace pgquorum::stats {

void LagTracker::NotePrimary(int64_t seen_ns, uint64_t flushed_lsn) {
  // A new primary may have less than the old one had.
  while (!samples_.empty() && samples_.back().lsn > flushed_lsn) {
    samples_.pop_back();
  }
  if (!samples_.empty() && samples_.back().lsn == flushed_lsn) {
    return;
  }
  if (samples_.size() == kMaxSamples) {
    for (std::size_t i = 1; i < kMaxSamples / 2; ++i) {
      samples_[i] = samples_[2 * i];
    }
    samples_.resize(kMaxSamples / 2);
  }
  samples_.push_back({seen_ns, flushed_lsn});
}

void LagTracker::Forget(uint64_t lsn) {
  while (!samples_.empty() && samples_.front().lsn <= lsn) {
    samples_.pop_front();
  }
}

int64_t LagTracker::LagMs(int64_t now_ns, uint64_t lsn) const {
  const auto missing = std::ranges::upper_bound(samples_, lsn, {}, &Sample::lsn);
  return missing == samples_.end() ? 0 : (now_ns - missing->seen_ns) / 1'000'000;
}

}  // namespace pgquorum::stats
