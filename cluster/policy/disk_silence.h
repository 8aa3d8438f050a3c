// How long a disk has not answered, as far as that was watched. Pure.
#pragma once

#include <algorithm>

#include "cluster/failover/ids.h"

namespace pgquorum::consensus {

class DiskSilence {
 public:
  // `waiting`: a look at the disk has not returned since the last call. WAL that was flushed
  // meanwhile is an answer too: on a saturated disk it moves on while a look still waits.
  void Note(failover::TimeNs now, bool waiting, failover::Lsn flushed) {
    // A process that was stopped has seen nothing of that time.
    const failover::TimeNs watched = noted_at_ == 0 ? 0 : std::min(now - noted_at_, kLongestTurn);
    lasts_ = waiting && flushed == flushed_ ? lasts_ + watched : 0;
    flushed_ = flushed;
    noted_at_ = now;
  }
  failover::TimeNs lasts() const { return lasts_; }

 private:
  static constexpr failover::TimeNs kLongestTurn = 1000 * failover::kMs;

  failover::TimeNs lasts_ = 0;
  failover::TimeNs noted_at_ = 0;
  failover::Lsn flushed_;
};

}  // namespace pgquorum::consensus

#include "base/pure.h"
