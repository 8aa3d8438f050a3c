// How fast a counter has risen lately.
#pragma once

#include <cmath>
#include <cstdint>
#include <deque>

#include "cluster/stats/components.h"

namespace pgquorum::stats {

inline constexpr int64_t kSecondNs = 1'000'000'000;
inline constexpr int64_t kRateWindow = 10 * kSecondNs;

class Rate {
 public:
  // Takes the counter's next reading and returns its rise per second: kUnknown at the first
  // reading, and again when the counter is unknown or has fallen.
  double Update(int64_t now_ns, int64_t counter) {
    if (!readings_.empty() && counter < readings_.back().counter) {
      readings_.clear();
    }
    if (counter < 0) {
      return kUnknown;
    }
    while (readings_.size() > 1 && now_ns - readings_.front().at_ns > kRateWindow) {
      readings_.pop_front();
    }
    readings_.push_back({now_ns, counter});
    const Reading& first = readings_.front();
    return now_ns <= first.at_ns ? kUnknown
                                 : static_cast<double>(counter - first.counter) * kSecondNs /
                                       static_cast<double>(now_ns - first.at_ns);
  }
  int64_t Rounded(int64_t now_ns, int64_t counter) { return std::llround(Update(now_ns, counter)); }

 private:
  struct Reading {
    int64_t at_ns;
    int64_t counter;
  };

  std::deque<Reading> readings_;
};

}  // namespace pgquorum::stats

#include "base/pure.h"
