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
  // Of snapshots.
  kCommitsNotHeld,      // a common snapshot is taken during a two-phase commit
  kNotValidated,        // a group has committed since its snapshot
  kOwnSnapshotKept,     // the coordinator's snapshot is older than the groups'
  kOwnCommitsIgnored,   // the only group is not asked again, although the coordinator has committed
  kBarrierIgnored,      // commits pass a closed barrier
  kBarrierNotDrained,   // an admitted commit becomes visible after the snapshot
  kBarrierStaysClosed,  // a lost reader holds commits back for ever
  // These lie in the simulator's model of the server.
  kBranchOvertaken,     // a standby's commit is visible before one that its session has seen
  kBranchesNotAwaited,  // a read at one group misses a commit that is visible at another
  kOwnerNotChecked,     // a group serves a chunk that is elsewhere
  kArrivalNotChecked,   // a snapshot is older than its chunk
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
