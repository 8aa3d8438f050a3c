// Deliberate defects for the simulator: a checker that has never caught anything proves nothing.
//
// In the shipped library every PGQUORUM_FAILOVER_BUG(x) is the constant false and leaves no code.
// The same sources are compiled a second time with PGQUORUM_FAILOVER_BUGS for failover_sim_bugs,
// where sim/bugs.cpp turns one of them on.
#pragma once

namespace pgquorum::failover {

enum class Bug {
  kNone,
  // The agent's.
  kNoPledge,              // reports a position without having written the pledge
  kPositionBeforeStop,    // reports it while the receiver still runs
  kReceiveLsnAsPosition,  // reports the receive LSN
  kConnectBeforeCompare,  // follows without comparing histories
  kObeyStaleAppointment,  // ignores the boot id
  kEmptyListOnFence,      // empties the synchronous list when its lease is gone
  kRepairInSet,           // rewinds or re-clones while a voter
  kResumeWithoutBoot,     // as primary of the rule promotes after a restart
  kServeBeforeSettled,
  kIgnoreLease,           // leaves the gate open without a lease
  kNamesWithoutTimeline,  // uses the same name on every timeline
  kCascadeAsVoter,        // goes on streaming from another standby when commits wait for it
  kCascadeCycle,          // follows replicatefrom tags that form a cycle
  kNoSourceFallback,      // stays with a source that sends nothing
  kDelayLifted,           // a delayed standby replays everything before it follows a new primary
  kEarlyRewindOfPrefix,   // a starting node rewinds although its WAL ends before the fork
  kWaitersReadable,       // a demoted primary shows commits that were waiting for the quorum
  // The coordinator's.
  kReadWalOmitted,           // of two voters, one leads without what clients have read on the other
  kLongestWalWins,           // ignores timelines when it compares positions
  kRecruitOffByOne,          // one recruit fewer than |V| - n
  kSettleWithoutBarrier,     // does not wait for the marker's flush
  kNoLeaseWait,              // does not wait out the leases
  kOnlyLastRule,             // recruits for the latest rule alone
  kRuleWithoutConfirmation,  // raises n, shrinks V before the list is in force
  kObstructedIgnored,        // never waits for the WAL of an obstructed recruit
  kExclusionIgnored,         // appoints a node that is fenced, drained or tagged nofailover
  kFencedInQuorum,           // keeps a fenced node in V
  kPreferenceSticks,         // commits wait for a preferred standby that does not work
  kReserveUnused,            // commits wait for a lost voter rather than for a node with nosync
  // Of gray failures.
  kLoginsIgnored,         // keeps a primary that nobody can log in to
  kOneComplaintSuffices,  // replaces one that a single member cannot reach
  kBusyIsDead,            // ... or one that is slow or full
  kCrowdIgnored,          // ... or one whose accept queue overflows
  kSuccessorUnproven,     // stops a primary for a node that nobody has logged in to
  kSuccessorWithoutRoom,  // ... or whose disk is as full
  kReceivedIsReplayed,    // a switchover judges the WAL that was received
  kDrainIgnoresLag,       // ... or closes the gate although its target has fallen behind since
  kTransferRepeated,      // ... or offers Raft's lead to its target at every step
  kNeededPrimaryStopped,  // ... or restarts an obstructed primary that the others need
  kAppointeeStays,        // keeps an appointed node that cannot settle
  kSettledWalIgnored,     // gives up an unreachable node's last timeline although it has served
  kLagForgotten,          // max_failover_lag rests on reports alone
  kBacklogUncounted,      // a standby pledges with what it has replayed, not with what it has
  kBacklogLeads,          // a node that has WAL to replay is appointed
  kRevertedVoterPledges,  // a node that lacked confirmed Raft entries stays a data voter
  kRevertedPrimaryLeads,  // a primary that lacks WAL which it has sent goes on
  // Of regions.
  kRemoteAckDropped,    // commits go on in one region when the synchronous ones fail
  kRegionsTied,         // two regions keep equal votes
  kRegionOrderIgnored,  // any region may get the primary
  kTakeoverAtOnce,      // does not wait for region_failover_timeout
  kEchoWithoutWal,      // a recovery point needs only the primary's echo
  kTakeoverUnbounded,   // a region takes over however far it lags
  // Of a pair of clusters.
  kDemotedAppoints,          // a cluster that has offered its role appoints a primary
  kSharedTimelines,          // both clusters assign the next free id
  kAbandonedTimelineCounts,  // a standby cluster compares positions by the higher id
  kDemoteWithoutRecruit,     // offers the position of the first node that pledges
  kPromoteWithoutTail,       // takes the role before its nodes have the offered position
  kUndoOnTimeout,            // takes its offer back when the partner is silent
  kForceBesideWriter,        // forces a promotion although the other primary answers
  kDeposedFollows,           // gives up its WAL without being reinstated
  kResumeUnasked,            // writes after an outage without the partner's answer
  kLossNotKept,              // a rewind after accepted loss saves nothing
  // The lease's and the state machine's.
  kLeaseFromReply,    // counts from the answer
  kGrantAfterRevoke,  // grants whatever the log holds
  kForeignTailHides,  // nothing counts above a tail that was begun by hand
  kForcedAfterLease,  // a forced membership does not end the leases of before
  kObserverDropped,   // a new observer leaves V before it has left the list
  kLocalTimelines,    // every candidate takes the next timeline that it would take by itself
};

#ifdef PGQUORUM_FAILOVER_BUGS
bool BugEnabled(Bug bug);
#define PGQUORUM_FAILOVER_BUG(name) \
  (::pgquorum::failover::BugEnabled(::pgquorum::failover::Bug::name))
#else
#define PGQUORUM_FAILOVER_BUG(name) false
#endif

}  // namespace pgquorum::failover

#include "base/pure.h"
