// For how long things have been so without a break, by this node's clock. Decisions never compare
// the clocks of two nodes.
#pragma once

#include <map>
#include <optional>
#include <utility>

#include "cluster/failover/ids.h"

namespace pgquorum::alerts {

class Timer {
 public:
  // Negative unless `holds`.
  failover::TimeNs Elapsed(bool holds, failover::TimeNs now) {
    since_ = holds ? std::optional(since_.value_or(now)) : std::nullopt;
    return since_ ? now - *since_ : -1;
  }

 private:
  std::optional<failover::TimeNs> since_;
};

// A key's timer starts when it is first asked for, and ends with a round in which it is not.
template <typename Key>
class Timers {
 public:
  failover::TimeNs Since(const Key& key, failover::TimeNs now) {
    const auto before = previous_.find(key);
    return current_.emplace(key, before == previous_.end() ? now : before->second).first->second;
  }
  void EndRound() { previous_ = std::exchange(current_, {}); }

 private:
  std::map<Key, failover::TimeNs> previous_;
  std::map<Key, failover::TimeNs> current_;
};

}  // namespace pgquorum::alerts

#include "base/pure.h"
