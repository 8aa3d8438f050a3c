// ALTER SYSTEM. Names and privileges are checked in extension/settings/cluster_settings.cpp.
#include <algorithm>
#include <string>
#include <utility>

#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/setting_values.h"
#include "cluster/failover/feature_level.h"
#include "cluster/failover/setting_change.h"
#include "cluster/virtual_ip/addresses.h"

namespace pgquorum::consensus {
namespace {

// The change is committed by then, so a slow node does not make the statement fail.
constexpr failover::TimeNs kLongestWaitForPeers = 1000 * failover::kMs;

// So that the caller's next statement finds the new value on any node.
bool PeersHaveApplied(const NodeState& state, uint64_t index) {
  return std::ranges::all_of(state.cluster.members(), [&](const auto& member) {
    const failover::NodeReport* report = state.FreshReport(member.first);
    return !member.second.data() || report == nullptr || report->feature_level == 0 ||
           report->parameters.applied_index >= index;
  });
}

// Its result is the warnings, one in each line.
Result<CommandPlan> AlterClusterSetting(const FunctionCall& call, const NodeState& state) {
  Result<failover::SettingChange> planned =
      failover::PlanSettingChange(state.cluster, call.Text("name").value_or(""),
                                  call.Text("secret").value_or(call.Text("value").value_or("")));
  if (!planned.ok()) {
    return planned.status();
  }
  failover::SettingChange& change = planned.value();
  if (change.entry.key == "pgquorum.virtual_ip") {
    if (const auto addresses = virtual_ip::ParseAddresses(change.entry.value); !addresses.ok()) {
      return addresses.status();
    }
    if (!change.entry.value.empty() &&
        HasDataMemberBelow(failover::kVirtualIpLevel, state.cluster, state.peers)) {
      return Status::Error("55000",
                           "a virtual IP address needs pgquorum 0.3.0 or later on every data node")
          .WithDetail("A node runs an older version, or has not reported its version.")
          .WithHint("Upgrade and start that node, or remove it from the cluster.");
    }
  }
  if (change.needs_upgraded_members) {
    Status upgraded =
        failover::CheckMembersSupport(failover::PutRecord(), state.cluster, state.peers);
    if (!upgraded.ok()) {
      return upgraded;
    }
  }
  std::string warnings;
  for (const std::string& warning : change.warnings) {
    warnings += warning + "\n";
  }
  warnings.resize(std::min(warnings.size(), sizeof(shared::RequestAnswer::text) - 1));
  CommandPlan plan;
  plan.entry = std::move(change.entry);
  plan.change = std::move(change.change);
  plan.completion = [warnings, index = uint64_t{0},
                     until = failover::TimeNs{0}](const NodeState& now) mutable {
    if (index == 0) {
      index = now.cluster.applied_index();
      until = now.Now() + kLongestWaitForPeers;
    }
    PublishSettings(now);
    return PeersHaveApplied(now, index) || now.Now() >= until ? Outcome(warnings) : std::nullopt;
  };
  return plan;
}

// Only for the audit log.
Result<CommandPlan> NoteNodeSetting(const FunctionCall& call, const NodeState& /*state*/) {
  CommandPlan plan;
  plan.change = {call.Text("name").value_or(""), call.Text("old").value_or(""),
                 call.Text("new").value_or("")};
  return plan;
}

const RegisteredCommand kAlterSystem("alter_system", AlterClusterSetting);
const RegisteredCommand kAlterSystemOnNode("alter_system_on_node", NoteNodeSetting);

}  // namespace
}  // namespace pgquorum::consensus
