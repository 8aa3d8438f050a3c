// system.set_parameter(), system.reset_parameter() and the step of a rolling restart that lowers
// the standby limits. Names, values and privileges are checked in extension/api/parameters.cpp.
#include <algorithm>
#include <memory>
#include <utility>

#include "bgworkers/consensus/registry.h"
#include "cluster/policy/parameter_policy.h"

namespace pgquorum::consensus {
namespace {

// Every data node that answers has acted on the Raft log up to `index`.
bool AppliedEverywhere(const NodeState& state, uint64_t index) {
  return std::all_of(
      state.cluster.members().begin(), state.cluster.members().end(), [&](const auto& member) {
        const failover::NodeReport* report = state.FreshReport(member.first);
        return !member.second.data() || report == nullptr || report->feature_level == 0 ||
               report->parameters.applied_index >= index;
      });
}

CommandPlan Store(const char* space, std::string key, std::string value) {
  // The plan is polled from the moment at which its entry is applied.
  auto index = std::make_shared<uint64_t>(0);
  return {failover::PutRecord{space, std::move(key), std::move(value), std::nullopt, std::nullopt},
          [index](const NodeState& now) {
            *index = *index == 0 ? now.cluster.applied_index() : *index;
            return AppliedEverywhere(now, *index) ? Outcome(std::string()) : std::nullopt;
          }};
}

Result<CommandPlan> SetParameter(const FunctionCall& call, const NodeState& state) {
  const std::string name = call.Text("name").value_or("");
  const auto& records = state.cluster.records().InSpace(parameters::kParameterSpace);
  if (records.size() >= parameters::kMaxParameters && !records.contains(name)) {
    return Status::Error("53400", "too many parameters are set for the cluster")
        .WithDetail("The limit is " + std::to_string(parameters::kMaxParameters) + ".");
  }
  return Store(parameters::kParameterSpace, name,
               parameters::kValuePrefix + call.Text("value").value_or(""));
}

Result<CommandPlan> ResetParameter(const FunctionCall& call, const NodeState& /*state*/) {
  return Store(parameters::kParameterSpace, call.Text("name").value_or(""), "");
}

Result<CommandPlan> AllowLowerLimits(const FunctionCall& call, const NodeState& state) {
  const failover::Member* member = state.cluster.FindMember(call.Text("node").value_or(""));
  const failover::NodeReport* report = member == nullptr ? nullptr : state.FreshReport(member->id);
  if (report == nullptr || report->pg != failover::PgState::kStandby) {
    return Status::Error("55000", "the node is not a running standby")
        .WithHint("system.cluster_health lists the members.");
  }
  return Store(parameters::kLoweringSpace, parameters::kLoweringKey,
               std::to_string(report->boot.value()));
}

const RegisteredCommand kSetParameter("set_parameter", SetParameter);
const RegisteredCommand kResetParameter("reset_parameter", ResetParameter);
const RegisteredCommand kAllowLowerLimits("allow_lower_limits", AllowLowerLimits);

}  // namespace
}  // namespace pgquorum::consensus
