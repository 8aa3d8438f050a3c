#include "bgworkers/consensus/recovery_objectives.h"

#include <algorithm>

#include "base/bytes.h"
#include "bgworkers/consensus/pair_health.h"
#include "bgworkers/consensus/wall_clock.h"
#include "backup/records.h"
#include "cluster/failover/region_status.h"
#include "cluster/failover/regions.h"

namespace pgquorum::consensus {
namespace {

void SetDuration(Objective& objective, int64_t began_us, int64_t finished_us) {
  objective.measured = std::max<int64_t>(finished_us - began_us, 0) * 1000;
  objective.measured_at_us = finished_us;
}

// Null for a restart, and for a cluster's giving way: the one that took over has measured that.
const char* ScenarioOf(const failover::ClusterState& cluster, failover::NodeId from,
                       failover::NodeId to) {
  if (from == to || IsPartnerNode(to)) {
    return nullptr;
  }
  return IsPartnerNode(from) ? "cluster" : IsRemote(cluster, from, to) ? "region" : "node";
}

Objective RecoveryTime(const failover::ClusterState& cluster, const char* scenario) {
  return {"rto", scenario, cluster.settings().rto_target, cluster.settings().rto_max};
}

// Each change of the primary counts with the attempts before it.
void AddFailoverTimes(const failover::ClusterState& cluster, std::vector<Objective>& times) {
  const failover::HistoryEntry* first = nullptr;
  for (const failover::HistoryEntry& entry : cluster.history()) {
    first = first == nullptr ? &entry : first;
    if (entry.outcome != failover::RequestOutcome::kDone) {
      continue;
    }
    if (const char* scenario = ScenarioOf(cluster, first->from, entry.to)) {
      times.push_back(RecoveryTime(cluster, scenario));
      times.back().epoch = entry.epoch;
      SetDuration(times.back(), first->outage_began_us, entry.finished_us);
    }
    first = nullptr;
  }
}

void AddRestoreTimes(const failover::ClusterState& cluster, std::vector<Objective>& times) {
  const backup::BackupState backups(cluster.records());
  for (const auto& [id, job] : backups.jobs) {
    if (backups.IsPassedTestRestore(job)) {
      times.push_back(RecoveryTime(cluster, "restore"));
      SetDuration(times.back(), job.started_us, job.finished_us);
    }
  }
}

// What the loss of the primary's region would lose now.
Objective RegionRecoveryPoint(const NodeState& state, int64_t now_us) {
  const failover::Settings& settings = state.cluster.settings();
  Objective point{"rpo", "region", settings.rpo_target, settings.rpo_max};
  for (const auto& region : JudgeRegions(state.cluster, state.peers, state.Now())) {
    const std::optional<failover::TimeNs> lag = region.synchronous ? 0 : region.lag;
    if (lag && !region.name.empty()) {
      point.measured = std::min(*lag, point.measured.value_or(*lag));
      point.measured_at_us = now_us;
    }
  }
  return point;
}

// What a restore would lose if all nodes were lost now.
Objective ArchiveRecoveryPoint(const NodeState& state, int64_t now_us) {
  const failover::Settings& settings = state.cluster.settings();
  Objective point{"rpo", "archive", settings.rpo_target, settings.rpo_max};
  const backup::BackupState backups(state.cluster.records());
  const bool has_gap =
      backups.progress &&
      backups.progress->gap_serial > archive::ReadAcknowledgedGap(state.cluster.records());
  if (backups.repository ? backups.CanRecoverLatest() : !has_gap) {
    point.measured = ReportedArchiveLag(state);
    point.measured_at_us = point.measured ? now_us : 0;
  }
  return point;
}

const char* ObjectiveStatus(const Objective& objective, int64_t overdue_before_us) {
  if (!objective.measured) {
    return "unknown";
  }
  if (*objective.measured > objective.maximum) {
    return "violated";
  }
  if (*objective.measured > objective.target) {
    return "missed";
  }
  return objective.measured_at_us < overdue_before_us ? "overdue" : "met";
}

}  // namespace

std::optional<failover::TimeNs> ReportedArchiveLag(const NodeState& state) {
  const std::string_view said = state.Gossip(state.cluster.appointment().node, kArchiveLagTopic);
  return said.empty() ? std::nullopt : std::optional(1000 * failover::kMs * ByteReader(said).U32());
}

int64_t DrillIntervalUs(const failover::Settings& settings) {
  return static_cast<int64_t>(settings.test_frequency_days * backup::kDayUs);
}

std::vector<Objective> RecoveryTimes(const failover::ClusterState& cluster) {
  std::vector<Objective> times;
  AddFailoverTimes(cluster, times);
  AddRestoreTimes(cluster, times);
  for (Objective& time : times) {
    time.status = ObjectiveStatus(time, 0);
  }
  return times;
}

std::vector<Objective> JudgeObjectives(const NodeState& state) {
  const failover::ClusterState& cluster = state.cluster;
  const int64_t now_us = UnixMicroseconds();
  const auto latest = [&, times = RecoveryTimes(cluster)](const char* scenario) {
    const auto found = std::find_if(times.rbegin(), times.rend(), [&](const Objective& time) {
      return time.scenario == std::string_view(scenario);
    });
    return found == times.rend() ? RecoveryTime(cluster, scenario) : *found;
  };
  std::vector<Objective> objectives = {latest("node")};
  if (cluster.paired()) {
    const std::optional<failover::TimeNs> lag = JudgePair(state).lag;
    const failover::Settings& settings = cluster.settings();
    objectives.push_back(latest("cluster"));
    objectives.push_back(
        {"rpo", "cluster", settings.rpo_target, settings.rpo_max, lag, lag ? now_us : 0});
  }
  if (cluster.settings().multi_region()) {
    objectives.push_back(latest("region"));
    objectives.push_back(RegionRecoveryPoint(state, now_us));
  }
  if (backup::ReadRepository(cluster.records())) {
    objectives.push_back(latest("restore"));
  }
  if (archive::ReadProgress(cluster.records())) {
    objectives.push_back(ArchiveRecoveryPoint(state, now_us));
  }
  // A standby cluster can do nothing about the others.
  std::erase_if(objectives, [&](const Objective& objective) {
    return !cluster.IsPrimaryCluster() && objective.scenario != std::string_view("cluster");
  });
  const int64_t interval_us = DrillIntervalUs(cluster.settings());
  for (Objective& objective : objectives) {
    objective.status = ObjectiveStatus(objective, interval_us == 0 ? 0 : now_us - interval_us);
  }
  return objectives;
}

RecoveryHealth JudgeRecovery(const NodeState& state) {
  RecoveryHealth health;
  if (state.cluster.paired()) {
    const PairHealth pair = JudgePair(state);
    health.failing_regions = pair.problem.empty() ? 0 : 1;
    health.region_lag_ms = pair.lag ? *pair.lag / failover::kMs : -1;
    health.region_problem = pair.problem;
  }
  for (const auto& region : JudgeRegions(state.cluster, state.peers, state.Now())) {
    health.failing_regions = std::max<int64_t>(health.failing_regions, 0);
    if (region.lag) {
      health.region_lag_ms = std::max(health.region_lag_ms, *region.lag / failover::kMs);
    }
    if (!region.problem.empty()) {
      ++health.failing_regions;
      health.region_problem =
          (region.name.empty() ? region.nodes.front() : region.name) + ": " + region.problem;
    }
  }
  for (const Objective& objective : JudgeObjectives(state)) {
    if (objective.measured && objective.status != "met") {
      ++health.missed_objectives;
      health.objective_problem =
          std::string(objective.kind) + " of " + objective.scenario + " is " + objective.status;
    }
  }
  return health;
}

}  // namespace pgquorum::consensus
