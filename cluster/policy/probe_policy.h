// How often the own listener is asked whether it lives. Pure.
#pragma once

#include <string_view>

#include "cluster/failover/ids.h"

namespace pgquorum::consensus {

// The application_name of the members' logins to each other.
inline constexpr char kProbeApplication[] = "pgquorum probe";

// An exchange costs the server a process, which is most of what an idle node uses up. So it is rare
// while nothing speaks against the postmaster, and whether that was stopped is read from the
// kernel.
inline constexpr failover::TimeNs kCalmProbeInterval = 10'000 * failover::kMs;
inline constexpr failover::TimeNs kDoubtfulProbeInterval = 2000 * failover::kMs;
inline constexpr failover::TimeNs kProcessLookInterval = 500 * failover::kMs;

// From the begin of one exchange to the next. `answered`: the last one ended well.
constexpr failover::TimeNs ProbeInterval(bool answered, bool stopped) {
  return answered && !stopped ? kCalmProbeInterval : kDoubtfulProbeInterval;
}

// `stat` is the content of /proc/PID/stat: "PID (name) STATE …", and the name may hold anything.
// Stopped by a signal or by a debugger.
constexpr bool IsStopped(std::string_view stat) {
  std::size_t name_end = stat.rfind(')');
  if (name_end == std::string_view::npos || name_end + 2 >= stat.size()) {
    return false;
  }
  char state = stat[name_end + 2];
  return state == 'T' || state == 't';
}

}  // namespace pgquorum::consensus

#include "base/pure.h"
