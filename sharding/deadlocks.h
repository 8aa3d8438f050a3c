// Finds deadlocks in the joined lock waits of the coordinator and its groups.
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <set>
#include <utility>

namespace pgquorum::sharding {

// A transaction of the coordinator. A younger one is greater.
struct Waiter {
  int64_t began_us = 0;
  int32_t pid = 0;

  // NOLINTNEXTLINE(modernize-use-nullptr): it means the 0 of the generated comparison
  auto operator<=>(const Waiter&) const = default;
};

struct WaitEdge {
  Waiter waiter;
  Waiter holder;
  bool remote = false;  // the lock is at a group

  // NOLINTNEXTLINE(modernize-use-nullptr): it means the 0 of the generated comparison
  auto operator<=>(const WaitEdge&) const = default;
};
using WaitGraph = std::set<WaitEdge>;

// Waiter and holder at one group. The sessions of standbys are negative.
using GroupWaits = std::set<std::pair<int32_t, int32_t>>;
// Who of the primary's sessions waits for whom, also through standbys. Those stay at one group, so
// a cycle that PostgreSQL does not see there has a victim among the primary's.
GroupWaits BypassStandbys(const GroupWaits& waits);

// The youngest transaction that waits at a group and lies on a cycle. Servers are asked one after
// another, so only edges of two successive readings count. PostgreSQL ends purely local cycles.
std::optional<Waiter> ChooseVictim(const WaitGraph& first, const WaitGraph& second);

}  // namespace pgquorum::sharding

#include "base/pure.h"
