// For timeouts and for what is done every so often. The time of day is for stamps alone: it is set,
// and an hour that it goes back would be an hour without heartbeats, retries or timeouts.
#pragma once

#include <chrono>
#include <cstdint>
#include <limits>

namespace pgquorum::replication::server {

// Has no destructor: an error may jump over it.
class Stopwatch {
 public:
  // One that was never started has run for longer than anything is waited for.
  constexpr Stopwatch() = default;
  static Stopwatch Started() {
    Stopwatch watch;
    watch.Start();
    return watch;
  }

  void Start() { started_us_ = NowUs(); }
  int64_t ElapsedUs() const { return NowUs() - started_us_; }
  bool HasRun(int64_t ms) const { return LeftOf(ms) <= 0; }
  // Milliseconds until it has run for `ms`.
  int64_t LeftOf(int64_t ms) const { return ms - ElapsedUs() / 1'000; }
  // Whether it has run for `ms`; it then starts again.
  bool Lap(int64_t ms) {
    bool due = HasRun(ms);
    if (due) {
      Start();
    }
    return due;
  }

 private:
  static int64_t NowUs() {
    auto now = std::chrono::steady_clock::now().time_since_epoch();
    return std::chrono::duration_cast<std::chrono::microseconds>(now).count();
  }

  int64_t started_us_ = std::numeric_limits<int64_t>::min() / 2;
};

}  // namespace pgquorum::replication::server
