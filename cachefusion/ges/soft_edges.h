// Waits in a server's lock manager that another order of the requests would end (docs/design/0036).
// An edge says so in its resource, which the detector of release 0.2.0 ignores.
#pragma once

#include <cstdint>

#include "cachefusion/message.h"

namespace pgquorum::fusion {

// Modes are a bit mask.
constexpr uint64_t TableModes(uint32_t table, int modes) {
  return uint64_t{table} << 32 | static_cast<uint32_t>(modes);
}

// The edge's holder is only ahead in the queue. The wait is passive; as a victim, it passes.
inline constexpr ResourceId kQueuedBehind = {UINT64_MAX, 0};

// With the holder's modes that conflict.
constexpr ResourceId HeldTable(uint64_t table_modes) {
  return {UINT64_MAX - 1, table_modes};
}

inline constexpr uint64_t kRequestSpace = UINT64_MAX - 2;
inline constexpr uint64_t kRequestKeptAtHomeSpace = UINT64_MAX - 3;

// An edge to nobody: the owner has this lock at some instances only, so on one server it would be
// in the queue. As a victim, the attempt yields: it gives those locks back.
constexpr WaitEdge RequestOnRoute(LockOwner owner, uint64_t attempt, uint64_t table_mode,
                                  bool kept_at_home) {
  return {owner,
          PassiveWait(attempt),
          LockOwner(),
          {kept_at_home ? kRequestKeptAtHomeSpace : kRequestSpace, table_mode}};
}

constexpr bool IsRequest(const WaitEdge& edge) {
  return edge.resource.space == kRequestSpace || edge.resource.space == kRequestKeptAtHomeSpace;
}

// Whether the edge goes when its holder's request yields.
constexpr bool EndsByYield(const WaitEdge& edge, const WaitEdge& request) {
  return edge.resource == HeldTable(request.resource.key) &&
         (request.resource.space == kRequestSpace ||
          InstanceOf(edge.waiter) != InstanceOf(request.waiter));
}

}  // namespace pgquorum::fusion

#include "base/pure.h"
