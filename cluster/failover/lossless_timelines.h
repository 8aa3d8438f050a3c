// How far back a primary's WAL has every commit that a client could have seen.
#pragma once

#include <deque>

#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

// No change of primary from the end of `since` to the start of `judged` can have lost a commit.
struct LosslessTimelines {
  Timeline since;
  Timeline judged;
  bool operator==(const LosslessTimelines&) const = default;
};

// Extends `known` to the appointment, once that is settled. The history does not record the mode of
// commits, so the result reaches back only over appointments that the caller has seen.
LosslessTimelines ExtendLossless(LosslessTimelines known, const Appointment& appointment,
                                 const std::deque<HistoryEntry>& history);

}  // namespace pgquorum::failover

#include "base/pure.h"
