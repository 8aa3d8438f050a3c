// Deliberate defects, which only the simulator's twin of this library has: it must catch each.
#pragma once

#include <cstdint>

namespace pgquorum::sharding {

enum class Bug : uint8_t {
  kNone,
  kQuorumIgnored,     // branches commit on a decision that a failover can lose
  kDoubtNotMarked,    // readers use a group that lacks a decided commit
  kDoubtMarkedEarly,  // the resolver settles a group while it skips the branch as running
  kNoCommitLock,      // readers take snapshots between two branches' commits
  kRunningResolved,   // the resolver rolls back a transaction that is about to decide
  kNoOwnWrite,        // the resolver acts on a decision that is not durable
  kNoGroupWrite,      // the resolver believes a group's deposed primary
  kLateDecisions,     // a decision is forgotten because of a listing that is older than it
  kLossIgnored,       // a missing decision means rollback after an accepted loss
  kCount,
};

inline Bug g_injected_bug = Bug::kNone;

#ifdef PGQUORUM_SHARDING_BUGS
#define PGQUORUM_SHARDING_BUG(name) (g_injected_bug == Bug::name)
#else
#define PGQUORUM_SHARDING_BUG(name) false
#endif

}  // namespace pgquorum::sharding

#include "base/pure.h"
