// The settings that Raft's clock and messages go by, and how they must fit together. ALTER SYSTEM
// refuses to write values that do not; those of a file are adapted.
#pragma once

#include <string_view>

#include "base/status.h"

namespace pgquorum::raft_settings {

// As registry/settings/consensus.toml has them.
struct Values {
  int election_timeout_ms = 1000;    // the shortest wait of a follower
  int election_timeout_max_ms = -1;  // the longest; -1: twice the shortest
  int heartbeat_ms = 100;
  int max_entries_per_append = 100;
  int snapshot_interval_s = 3600;  // 0: not by time
  int snapshot_entries = 10'000;   // 0: not by number
  int log_retention = 10'000;      // entries

  bool operator==(const Values&) const = default;

  int longest_ms() const {
    return election_timeout_max_ms == -1 ? 2 * election_timeout_ms : election_timeout_max_ms;
  }
};

struct Timing {
  const char* name;
  int Values::*field;  // milliseconds
};
inline constexpr Timing kTimings[] = {
    {"pgquorum.election_timeout", &Values::election_timeout_ms},
    {"pgquorum.election_timeout_max", &Values::election_timeout_max_ms},
    {"pgquorum.raft_heartbeat_interval", &Values::heartbeat_ms},
};

// 22023 with what to change. The range of each value alone is the server's business.
Status Check(const Values& values);

// Passes Check(): the longest timeout and the heartbeat give way to the shortest timeout.
Values Fitted(Values values);

}  // namespace pgquorum::raft_settings

#include "base/pure.h"
