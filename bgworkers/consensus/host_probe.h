// Measures the machine on a thread of its own, because a file system can hang.
//
// Main thread of the worker only.
#pragma once

#include <cstdint>
#include <mutex>
#include <string>

#include "cluster/stats/host_meter.h"
#include "raftlog/runtime/task_thread.h"

namespace pgquorum::consensus {

struct HostReading {
  stats::HostLoad load;
  int64_t worker_bytes = stats::kUnknown;
};

class HostProbe {
 public:
  // Begins a measurement unless one is under way, and returns the last one: all unknown if that is
  // old. The data directory is the working directory.
  HostReading Poll(int64_t now_ns, const std::string& state_directory);

 private:
  void Measure(const std::string& state_directory);

  bool started_ = false;
  stats::HostMeter meter_;  // the thread's
  std::mutex mutex_;        // for the next three; never held during I/O
  bool measuring_ = false;
  HostReading reading_;
  int64_t read_at_ns_ = 0;
  raft::TaskThread thread_;  // last: ends before what it uses
};

}  // namespace pgquorum::consensus

#include "base/pure.h"
