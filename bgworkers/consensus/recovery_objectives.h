// Measured recovery points and recovery times beside their objectives.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {

struct Objective {
  const char* kind;      // rpo or rto
  const char* scenario;  // node, region, cluster, restore or archive
  failover::TimeNs target = 0;
  failover::TimeNs maximum = 0;
  std::optional<failover::TimeNs> measured = {};
  int64_t measured_at_us = 0;
  std::string status = {};
  failover::Epoch epoch = {};  // of a change of the primary
};

// The primary's topic: the age of the oldest commit that the archive lacks, in seconds.
inline constexpr char kArchiveLagTopic[] = "archive_lag";
// Nullopt unless the primary answers and archives.
std::optional<failover::TimeNs> ReportedArchiveLag(const NodeState& state);

// Zero: there are no drills.
int64_t DrillIntervalUs(const failover::Settings& settings);

// All that the cluster remembers; the oldest of each scenario comes first.
std::vector<Objective> RecoveryTimes(const failover::ClusterState& cluster);

// Those of regions, restores and the archive only where the cluster has them.
std::vector<Objective> JudgeObjectives(const NodeState& state);

// For alerts and metrics. Negative figures are unknown.
struct RecoveryHealth {
  int64_t region_lag_ms = -1;
  int64_t failing_regions = -1;
  int64_t missed_objectives = 0;
  std::string region_problem;
  std::string objective_problem;
};
RecoveryHealth JudgeRecovery(const NodeState& state);

}  // namespace pgquorum::consensus
