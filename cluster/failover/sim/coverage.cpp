#include "cluster/failover/sim/coverage.h"

#include <algorithm>
#include <iterator>

#include "cluster/failover/agent.h"

#include "base/pure.h"

namespace pgquorum::failover::sim {
namespace {

constexpr const char* kNames[] = {
    "raft-leader",
    "raft-snapshot-taken",
    "raft-snapshot-installed",
    "wal-recycled-refused",
    "diverged-connected",
    "commit-unknown",
    "commit-acknowledged",
    "commit-too-late",
    "late-acknowledgement",
    "write-refused",
    "rewind",
    "re-clone",
    "repair-interrupted",
    "demoted",
    "nudged",
    "rule-changed",
    "resumed",
    "appointed",
    "appointment-superseded",
    "tail-fetched",
    "member-forgotten",
    "switchover-interrupted",
    "diverged-pointed",
    "old-backup-pointed",
    "foreign-timeline-found",
    "revoke-heartbeats-missed",
    "revoke-postmaster-gone",
    "revoke-wal-not-writable",
    "revoke-step-down",
    "revoke-switchover",
    "revoke-forced",
    "revoke-appointment-stuck",
    "revoke-force-quorum",
    "figure-killed",
    "figure-cut-off",
    "figure-stopped",
    "made-observer",
    "made-follower",
    "cascaded",
    "replay-delayed",
    "preference-changed",
    "node-excluded",
    "standby-lost",
    "revoke-region-lost",
    "revoke-listener-dead",
    "primary-impaired",
    "everybody-impaired",
    "switchover-to-backlog",
    "appointee-impaired",
    "power-lost-while-lagging",
    "primary-lost-beside-backlog",
    "holder-reverted",
    "primary-reverted",
    "read-without-majority",
    "archive-replayed",
    "kill-node",
    "kill-all",
    "kill-backend",
    "kill-worker",
    "stop-worker",
    "stop-node",
    "cut-off",
    "one-way-cut",
    "link-cut",
    "slow-link",
    "promoted-by-hand",
    "pointed-by-hand",
    "quarantined",
    "restored",
    "disk-full",
    "wal-recycled",
    "replay-held",
    "setting-changed",
    "member-removed",
    "switchover",
    "stuck-switchover",
    "forced",
    "candidate-dies",
    "stale-voter",
    "tricked-voter",
    "last-holders",
    "long-tail",
    "frozen-candidate",
    "all-diverged",
    "foreign-tail",
    "force-quorum",
    "old-backup",
    "timeline-twice",
    "obstructed",
    "port-impaired",
    "late-grants",
};
static_assert(std::size(kNames) == static_cast<std::size_t>(Point::kCount));

// A worker never outlives its server here; the unit tests take that row.
bool Reachable(const Transition& row) {
  return row.from != AgentState::kAny || row.to != AgentState::kStarting;
}

std::string NameOf(const Transition& row) {
  return std::string(failover::ToString(row.from)) + ": " + row.condition + " -> " +
         failover::ToString(row.to);
}

}  // namespace

const char* Name(Point point) {
  return kNames[static_cast<std::size_t>(point)];
}

void HitRevoke(pgquorum::sim::Coverage<Point>& coverage, Reason reason) {
  switch (reason) {
    case Reason::kHeartbeatsMissed:
      return coverage.Hit(Point::kRevokeHeartbeatsMissed);
    case Reason::kPostmasterGone:
      return coverage.Hit(Point::kRevokePostmasterGone);
    case Reason::kWalNotWritable:
      return coverage.Hit(Point::kRevokeWalNotWritable);
    case Reason::kStepDown:
      return coverage.Hit(Point::kRevokeStepDown);
    case Reason::kSwitchover:
      return coverage.Hit(Point::kRevokeSwitchover);
    case Reason::kForced:
      return coverage.Hit(Point::kRevokeForced);
    case Reason::kAppointmentStuck:
      return coverage.Hit(Point::kRevokeAppointmentStuck);
    case Reason::kForceQuorum:
      return coverage.Hit(Point::kRevokeForceQuorum);
    case Reason::kRegionLost:
      return coverage.Hit(Point::kRevokeRegionLost);
    case Reason::kListenerDead:
      return coverage.Hit(Point::kRevokeListenerDead);
    case Reason::kNone:
      return;
  }
}

void Coverage::HitRows(const std::vector<uint32_t>& taken) {
  rows_.resize(Agent::Transitions().size());
  for (std::size_t i = 0; i < taken.size(); ++i) {
    rows_[i] += taken[i];
  }
}

void Coverage::HitFigure(Point figure, TimeNs outage) {
  Hit(figure);
  outages_[figure].push_back(outage);
}

std::string Coverage::Spread(Point figure) const {
  const auto found = outages_.find(figure);
  if (found == outages_.end()) {
    return "";
  }
  std::vector<TimeNs> sorted = found->second;
  std::sort(sorted.begin(), sorted.end());
  std::string text = std::string(Name(figure)) + " ms:";
  for (const auto& [name, per_mille] : {std::pair{"half", 500}, {"90 %", 900}, {"99 %", 990}}) {
    const std::size_t at = sorted.size() * static_cast<std::size_t>(per_mille) / 1000;
    text += " " + std::string(name) + " " + std::to_string(sorted[at] / kMs);
  }
  return text + " all " + std::to_string(sorted.back() / kMs) + "\n";
}

std::string Coverage::Missing() const {
  std::string text = pgquorum::sim::Coverage<Point>::Missing();
  for (std::size_t i = 0; i < Agent::Transitions().size(); ++i) {
    const Transition& row = Agent::Transitions()[i];
    if (Reachable(row) && (i >= rows_.size() || rows_[i] == 0)) {
      text += "\n" + NameOf(row);
    }
  }
  return text;
}

std::string Coverage::ToString() const {
  std::string text = pgquorum::sim::Coverage<Point>::ToString();
  for (Point figure : {Point::kFigureKilled, Point::kFigureCutOff, Point::kFigureStopped}) {
    text += Spread(figure);
  }
  for (std::size_t i = 0; i < rows_.size(); ++i) {
    text += NameOf(Agent::Transitions()[i]) + " " + std::to_string(rows_[i]) + "\n";
  }
  return text;
}

}  // namespace pgquorum::failover::sim
