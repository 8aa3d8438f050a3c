// Whether a leader's next batch should wait for the commit of the one before.
//
// A batch costs every node a sync and two messages, whatever its size, and who is answered proposes
// again. Where the followers confirm about when the leader's own disk does, waiting for them halves
// the batches and costs less than one of them. Where they are far away, batches must overlap. One
// batch at a time is timed to tell which it is
// (docs/design/0010-raft.md).
#pragma once

#include <algorithm>
#include <chrono>

#include "raftlog/types.h"

namespace pgquorum::raft {

class QuorumPace {
 public:
  using Time = std::chrono::steady_clock::time_point;

  // How far the leader's log reaches, is on its own disk, and is committed; after every turn.
  void Observe(Index last, Index stable, Index commit, Time now) {
    if (timed_ && !durable_ && stable >= timed_) {
      durable_ = true;
      durable_at_ = now;
      write_ += (now - began_at_ - write_) / kSmoothing;
    }
    const Duration lag = durable_ ? now - durable_at_ : Duration();
    overdue_ = lag > kOverdueWrites * write_;
    if (durable_ && commit >= timed_) {
      lag_ += (std::min(lag, kOverdueWrites * write_) - lag_) / kSmoothing;
      timed_ = Index();
      durable_ = false;
    }
    if (!timed_ && last > stable) {
      timed_ = last;
      began_at_ = now;
    }
  }

  // A commit follows the own write sooner than another write would end.
  bool near() const { return lag_ < write_ && !overdue_; }

 private:
  using Duration = Time::duration;
  static constexpr int kSmoothing = 8;
  // So late a quorum is not waited for, and one hiccup counts no more than this.
  static constexpr int kOverdueWrites = 4;

  Index timed_;  // last entry of the batch that is timed; 0: none
  Time began_at_;
  bool durable_ = false;
  Time durable_at_;
  Duration write_{};  // moving averages: until the own disk has a batch,
  Duration lag_{};    // and from then to its commit
  bool overdue_ = false;
};

}  // namespace pgquorum::raft

#include "base/pure.h"
