// system.regions, system.dr_objectives and system.dr_measurements.
#include "cluster/failover/regions.h"

#include <algorithm>

#include "base/text.h"
#include "bgworkers/consensus/recovery_objectives.h"
#include "bgworkers/consensus/registry.h"
#include "cluster/failover/region_status.h"

namespace pgquorum::consensus {
namespace {

const char* RegionRole(const failover::RegionStatus& region) {
  if (region.home) {
    return "primary";
  }
  return region.holds_data || region.nodes.empty() ? "standby" : "witness";
}

void RegionRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  const failover::ClusterState& cluster = state.cluster;
  for (const failover::RegionStatus& region : JudgeRegions(cluster, state.peers, state.Now())) {
    rows.TextOrNull(region.name);
    rows.Text(RegionRole(region));
    rows.Text(TextArrayLiteral(region.nodes));
    rows.Bool(RegionOf(cluster, state.self) == region.name);
    rows.NumberOrNull(RegionPriority(cluster.settings(), region.name));
    rows.Number(std::ranges::count_if(state.raft_voters.current, [&](failover::NodeId voter) {
      return RegionOf(cluster, voter) == region.name;
    }));
    rows.Number(region.answering);
    rows.Bool(region.synchronous);
    rows.TextOrNull(region.lag ? std::to_string(*region.lag / failover::kMs) : "");
    rows.TextOrNull(region.lag_bytes ? std::to_string(*region.lag_bytes) : "");
    rows.TextOrNull(region.candidate ? cluster.NameOf(region.candidate) : "");
    rows.TextOrNull(region.problem);
    rows.EndRow();
  }
}

void ObjectiveRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  const auto interval = [](failover::TimeNs time) {
    return std::to_string(time / failover::kMs) + " ms";
  };
  for (const Objective& objective : JudgeObjectives(state)) {
    rows.Text(objective.kind);
    rows.Text(objective.scenario);
    rows.Text(objective.status);
    rows.TextOrNull(objective.measured ? interval(*objective.measured) : "");
    rows.Text(interval(objective.target));
    rows.Text(interval(objective.maximum));
    rows.Time(objective.measured_at_us);
    rows.EndRow();
  }
}

void RecoveryTimeRows(const FunctionCall& /*call*/, const NodeState& state,
                      shared::RowWriter& rows) {
  for (const Objective& time : RecoveryTimes(state.cluster)) {
    rows.Text(time.scenario);
    rows.Text(time.status);
    rows.Text(std::to_string(time.measured.value_or(0) / failover::kMs) + " ms");
    rows.Time(time.measured_at_us);
    rows.NumberOrNull(time.epoch.number);
    rows.EndRow();
  }
}

const RegisteredView kRecoveryTimesView("recovery_times", RecoveryTimeRows);
const RegisteredView kRegionsView("regions", RegionRows);
const RegisteredView kObjectivesView("dr_objectives", ObjectiveRows);

}  // namespace
}  // namespace pgquorum::consensus
