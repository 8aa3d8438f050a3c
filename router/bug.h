// Deliberate defects, which only the simulator's twin of this library has: it must catch each.
#pragma once

#include <cstdint>

namespace pgquorum::router {

enum class Bug : uint8_t {
  kNone,
  kDoubtIgnored,     // a request whose backend is lost counts as rolled back
  kSettingsKept,     // a backend keeps its last client's settings
  kPositionIgnored,  // a standby serves a client whose commits it lacks
  kLossNotTold,      // a transaction goes on after its backend is lost
  kPauseIgnored,     // backends are lent during a switchover
  kWriteAttempted,   // a request to the primary is repeated like a read
};

inline Bug g_injected_bug = Bug::kNone;

#ifdef PGQUORUM_ROUTER_BUGS
#define PGQUORUM_ROUTER_BUG(name) \
  (::pgquorum::router::g_injected_bug == ::pgquorum::router::Bug::name)
#else
#define PGQUORUM_ROUTER_BUG(name) false
#endif

}  // namespace pgquorum::router

#include "base/pure.h"
