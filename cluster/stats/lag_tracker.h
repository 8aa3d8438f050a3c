// Turns a standby's WAL position into a time, by remembering when the primary was seen to have got
// how far. Unlike the age of the last replayed commit this needs no common clock, is 0 beside an
// idle primary, and grows when WAL does not arrive.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>

namespace pgquorum::stats {

class LagTracker {
 public:
  // Beyond this every second sample is dropped, which can only understate a lag.
  static constexpr std::size_t kMaxSamples = 512;

  void NotePrimary(int64_t seen_ns, uint64_t flushed_lsn);
  // Positions below this one will not be asked for.
  void Forget(uint64_t lsn);
  // For how long the primary has had WAL beyond `lsn`.
  int64_t LagMs(int64_t now_ns, uint64_t lsn) const;
  std::size_t size() const { return samples_.size(); }

 private:
  struct Sample {
    int64_t seen_ns;
    uint64_t lsn;
  };

  std::deque<Sample> samples_;  // ascending
};

}  // namespace pgquorum::stats

#include "base/pure.h"
