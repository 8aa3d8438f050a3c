// system.fences, system.fence_agents and system.watchdogs.
#include "base/text.h"
#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/watchdog_file.h"
#include "cluster/failover/fence_records.h"
#include "cluster/fencing/fence_agent.h"
#include "cluster/fencing/fence_check.h"

namespace pgquorum::consensus {
namespace {

void FenceRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  for (const auto& [id, member] : state.cluster.members()) {
    const std::optional<failover::Fence> fence = FindFence(state.cluster, id);
    if (!fence) {
      continue;
    }
    rows.Text(member.info.name);
    rows.Text(fence->power ? "power_management" : "network_isolation");
    rows.Text(fencing::FenceState(state.cluster, id));
    rows.Bool(fence->verified());
    rows.Time(fence->at_us);
    rows.TextOrNull(fence->by);
    rows.TextOrNull(fence->reason);
    rows.Time(fence->verified_us);
    rows.TextOrNull(fence->verified_by);
    rows.Number(fence->attempts);
    rows.TextOrNull(fence->error);
    rows.Bool(fence->by_hand);
    rows.EndRow();
  }
}

void FenceAgentRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  for (const auto& [id, member] : state.cluster.members()) {
    rows.Text(member.info.name);
    if (const std::optional<fencing::FenceAgent> agent = fencing::FindAgent(state.cluster, id)) {
      rows.Text(agent->command);
      rows.Text(TextArrayLiteral(agent->options));
      rows.Text(TextArrayLiteral(SecretNames(*agent)));
    }
    rows.EndRow();
  }
}

void WatchdogRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  using Mode = failover::Settings::WatchdogMode;
  const Mode mode = state.cluster.settings().watchdog_mode;
  const char* enabled = mode == Mode::kRequired ? "required" : "automatic";
  for (const auto& [id, member] : state.cluster.members()) {
    if (!member.data()) {
      continue;
    }
    const std::optional<failover::WatchdogRecord> record = FindWatchdog(state.cluster, id);
    rows.Text(member.info.name);
    rows.Text(mode == Mode::kOff ? "off" : enabled);
    rows.NumberOrNull(record ? record->timeout_s * 1000 : 0);
    if (record) {
      rows.Bool(record->problem.empty());
    } else {
      rows.Null();
    }
    if (state.FreshReport(id) != nullptr) {
      rows.Bool(!state.Gossip(id, kWatchdogArmedTopic).empty());
    } else {
      rows.Null();
    }
    rows.TextOrNull(record ? record->problem : "");
    rows.EndRow();
  }
}

const RegisteredView kFencesView("fences", FenceRows);
const RegisteredView kFenceAgentsView("fence_agents", FenceAgentRows);
const RegisteredView kWatchdogsView("watchdogs", WatchdogRows);

}  // namespace
}  // namespace pgquorum::consensus
