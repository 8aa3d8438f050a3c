// The load of the machine, from the text files of Linux's /proc and /sys (control groups v1 and
// v2). A file that is missing or malformed makes its numbers unknown.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "cluster/stats/node_stats.h"
#include "cluster/stats/rate.h"

namespace pgquorum::stats {

struct FileSystemUse {
  int64_t used_bytes = 0;
  int64_t total_bytes = 0;  // what an unprivileged process can fill
  std::string device;       // "major:minor"
};

struct HostSources {
  // Empty if there is no such file.
  std::function<std::string(const std::string& path)> read;
  std::set<int64_t> cpus;  // that the server may run on; empty: all
  std::vector<FileSystemUse> file_systems;
};

class HostMeter {
 public:
  // Rates need two calls.
  HostLoad Measure(int64_t now_ns, const HostSources& sources);

 private:
  int64_t MeasureCpu(int64_t now_ns, const HostSources& sources, std::string_view groups);
  void MeasureDisks(int64_t now_ns, const HostSources& sources, HostLoad& load);
  void MeasureNetwork(int64_t now_ns, const HostSources& sources, HostLoad& load);

  Rate busy_ticks_;
  Rate all_ticks_;
  Rate group_cpu_us_;
  Rate disk_read_;
  Rate disk_written_;
  Rate network_received_;
  Rate network_sent_;
};

// The memory that this process does not share with others.
int64_t PrivateBytes(const HostSources& sources);

}  // namespace pgquorum::stats

#include "base/pure.h"
