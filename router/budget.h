// How the routers share one server's connections. Each takes what is free; when that runs out,
// those above an equal share give way to those below it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>

#include "router/session_control.h"

namespace pgquorum::router {

// Of `slots` unreserved connections. The rest is left to direct clients.
inline uint32_t RoutedSlots(uint32_t slots) {
  return slots * 9 / 10;
}

// Pinned clients and listeners never give a backend back, so they must leave some to the others.
inline uint32_t PinnedSlots(uint32_t slots) {
  return RoutedSlots(slots) * 4 / 5;
}

struct RouterUse {
  uint32_t shared = 0;  // pooled backends that are not pinned
  uint32_t pinned = 0;
  uint32_t own = 0;  // control connections and listeners
  Demand demand = {};
};

// `routers`: by their nodes' ids.
inline Allowance AllowanceOf(uint64_t self, const std::map<uint64_t, RouterUse>& routers,
                             uint32_t slots) {
  int64_t sharable = RoutedSlots(slots);
  int64_t active = 0;
  for (const auto& [id, use] : routers) {
    sharable -= use.pinned + use.own;
    active += use.shared != 0 || use.demand.waits ? 1 : 0;
  }
  const int64_t share = sharable / std::max<int64_t>(active, 1);
  Allowance allowance;
  int64_t room = sharable;
  bool starves = false;
  for (const auto& [id, use] : routers) {
    if (id == self) {
      allowance.limit = use.pinned;
      continue;
    }
    room -= use.shared;
    starves = starves || (use.demand.waits && use.shared < share);
    allowance.contended = allowance.contended || use.demand.waits;
    allowance.refused_role = std::max(allowance.refused_role, use.demand.refused_role);
  }
  allowance.limit +=
      static_cast<uint32_t>(std::max<int64_t>(starves ? std::min(room, share) : room, 1));
  return allowance;
}

}  // namespace pgquorum::router

#include "base/pure.h"
