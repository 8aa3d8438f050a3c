// What can happen to the simulated clusters: situations and faults, the rows of the agent's state
// table, and how long the outages lasted.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "base/sim/coverage.h"
#include "cluster/failover/commands.h"

namespace pgquorum::failover::sim {

enum class Point : std::size_t {
  kRaftLeader,
  kRaftSnapshotTaken,
  kRaftSnapshotInstalled,
  kWalRecycledRefused,
  kDivergedConnected,
  kCommitUnknown,
  kCommitAcknowledged,
  kCommitTooLate,
  kLateAcknowledgement,  // of the old primary
  kWriteRefused,
  kRewind,
  kReclone,
  kRepairInterrupted,
  kDemoted,
  kNudged,
  kRuleChanged,
  kResumed,
  kAppointed,
  kAppointmentSuperseded,
  kTailFetched,
  kMemberForgotten,
  kSwitchoverInterrupted,
  kDivergedPointed,  // at the primary, by hand
  kOldBackupPointed,
  kForeignTimelineFound,
  kRevokeHeartbeatsMissed,
  kRevokePostmasterGone,
  kRevokeWalNotWritable,
  kRevokeStepDown,
  kRevokeSwitchover,
  kRevokeForced,
  kRevokeAppointmentStuck,
  kRevokeForceQuorum,
  kFigureKilled,
  kFigureCutOff,
  kFigureStopped,
  kMadeObserver,
  kMadeFollower,
  kCascaded,
  kReplayDelayed,
  kPreferenceChanged,
  kNodeExcluded,
  kStandbyLost,
  kRevokeRegionLost,
  kRevokeListenerDead,
  kPrimaryImpaired,
  kEverybodyImpaired,
  kSwitchoverToBacklog,
  kAppointeeImpaired,
  kPowerLostWhileLagging,
  kPrimaryLostBesideBacklog,
  kHolderReverted,
  kPrimaryReverted,
  kReadWithoutMajority,
  kArchiveReplayed,
  // Faults.
  kKillNode,
  kKillAll,
  kKillBackend,
  kKillWorker,
  kStopWorker,
  kStopNode,
  kCutOff,
  kOneWayCut,
  kLinkCut,
  kSlowLink,
  kPromotedByHand,
  kPointedByHand,
  kQuarantined,
  kRestored,
  kDiskFull,
  kWalRecycled,
  kReplayHeld,
  kSettingChanged,
  kMemberRemoved,
  kSwitchover,
  kStuckSwitchover,
  kForced,
  kCandidateDies,
  kStaleVoter,
  kTrickedVoter,
  kLastHolders,
  kLongTail,
  kFrozenCandidate,
  kAllDiverged,
  kForeignTail,
  kForceQuorum,
  kOldBackup,
  kTimelineTwice,
  kObstructed,
  kPortImpaired,
  kLateGrants,
  kCount,
};

const char* Name(Point point);
void HitRevoke(pgquorum::sim::Coverage<Point>& coverage, Reason reason);

class Coverage : public pgquorum::sim::Coverage<Point> {
 public:
  // Agent::taken() of an agent that is gone.
  void HitRows(const std::vector<uint32_t>& taken);
  // One fault of a kind, and the write outage that it made; ToString() shows how they spread.
  void HitFigure(Point figure, TimeNs outage);
  std::string Missing() const;
  std::string ToString() const;

 private:
  std::string Spread(Point figure) const;

  std::vector<uint64_t> rows_;
  std::map<Point, std::vector<TimeNs>> outages_;
};

}  // namespace pgquorum::failover::sim

#include "base/pure.h"
