// Deliberate defects, which only the simulator's twin of this library has: it must catch each.
#pragma once

#include <cstdint>

namespace pgquorum::router {

enum class Bug : uint8_t {
  kNone,
  kDoubtIgnored,          // a request whose backend is lost counts as rolled back
  kSettingsKept,          // a backend keeps its last client's settings
  kPositionIgnored,       // a standby serves a client whose commits it lacks
  kLossNotTold,           // a transaction goes on after its backend is lost
  kPauseIgnored,          // backends are lent during a switchover
  kWriteAttempted,        // a request to the primary is repeated like a read
  kMarkerSuffices,        // a marker without its commit record counts as a commit
  kBackendNotEnded,       // the WAL is searched while the backend can still commit
  kGapIgnored,            // WAL that cannot be read counts as empty
  kLossIgnored,           // a commit that a failover may have lost counts as rolled back
  kEscapeIgnored,         // the search overlooks an escape's marker
  kWarningIgnored,        // the router overlooks that a backend is unguarded
  kOldServerTrusted,      // a backend that marks nothing has committed nothing
  kPartialCompleted,      // any commit completes its request
  kLockReplayed,          // a request is replayed although its backend has forbidden that
  kSessionChangeIgnored,  // a client goes on without the settings that it has committed
  kSealAssumed,           // a listener reconnects although its primary was not sealed
  kRevocationIgnored,     // ... or was, in a switchover that was called off
  kUsedQueueIgnored,      // a listener that comes late to the new primary goes on
  kEpochSkipped,          // a listener goes on although it has missed a whole primary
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
