// The five parameters that a hot standby needs at least as high as its primary. Every start of a
// member is a hot standby's, so they cannot simply follow the configuration
// (docs/operate/configuration.md).
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/status.h"

namespace pgquorum::parameters {

struct Limit {
  const char* name;
  int32_t minimum;  // for a member to do its work
};
inline constexpr std::array<Limit, 5> kLimits = {{{"max_connections", 10},
                                                  {"max_worker_processes", 16},
                                                  {"max_wal_senders", 20},
                                                  {"max_prepared_transactions", 0},
                                                  {"max_locks_per_transaction", 10}}};
using Limits = std::array<int32_t, kLimits.size()>;

Limits Highest(Limits a, const Limits& b);
bool AnyBelow(const Limits& values, const Limits& required);
// What a node that runs with `now` may go to: `configured`, but no further down than the minimum.
Limits Attainable(Limits configured, const Limits& now);

// Files of the state directory.
inline constexpr char kPrimaryLimitsFile[] = "primary_limits";
// Exists: the next start, and only that, takes its configured limits even below the primary's.
inline constexpr char kLowerLimitsFile[] = "lower_limits";

// The limits under which the WAL that this node replays is written. The control file does not
// tell: replay restarts before the last change, and a start with lower limits overwrites it.
struct PrimaryLimits {
  Limits current = {};
  uint32_t timeline = 0;  // `current` holds from this one on
  Limits earlier = {};    // the highest before it

  // For replay that begins at a checkpoint on that timeline.
  Limits Required(uint32_t checkpoint_timeline) const;
  PrimaryLimits After(const Limits& limits, uint32_t from_timeline,
                      uint32_t checkpoint_timeline) const;

  std::string Format() const;
  static Result<PrimaryLimits> Parse(std::string_view text);
  bool operator==(const PrimaryLimits&) const = default;
};

}  // namespace pgquorum::parameters

#include "base/pure.h"
