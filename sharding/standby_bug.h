// Like bug.h, for the simulator of coordinating standbys.
#pragma once

#include <cstdint>

namespace pgquorum::sharding {

enum class StandbyBug : uint8_t {
  kNone,
  kSecondGroup,            // a standby writes at two groups
  kVersionIgnored,         // a group admits any catalog version
  kNotDrained,             // a change does not wait for admitted transactions
  kPublishedDuringChange,  // a version is published before the change that it stands for
  kVersionReadLate,        // it is read after the announcement
  kWaitsDropped,           // the search for deadlocks ignores standbys
  // These lie in the simulator's model of the server.
  kVersionAfterPlan,  // a transaction presents a version that came after its plan
  kEpochIgnored,      // a group answers a deposed primary
  kRangeNotDurable,   // a sequence range is used before the quorum has it
  kCommitRepeated,    // a transaction runs again after its COMMIT got no answer
  kCount,
};

inline StandbyBug g_standby_bug = StandbyBug::kNone;

#ifdef PGQUORUM_SHARDING_BUGS
#define PGQUORUM_STANDBY_BUG(name) (g_standby_bug == StandbyBug::name)
#else
#define PGQUORUM_STANDBY_BUG(name) false
#endif

}  // namespace pgquorum::sharding

#include "base/pure.h"
