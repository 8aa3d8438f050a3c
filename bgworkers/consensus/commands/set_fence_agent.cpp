// system.set_fence_agent(), system.drop_fence_agent() and system.check_fence_agent().
#include <memory>

#include "bgworkers/consensus/fence_agent_call.h"
#include "bgworkers/consensus/registry.h"
#include "cluster/failover/node_records.h"

namespace pgquorum::consensus {
namespace {

Status NoFenceAgent(const failover::Member& member) {
  return Status::Error("42704", "node \"" + member.info.name + "\" has no fence agent")
      .WithHint("A superuser sets one with system.set_fence_agent().");
}

CommandPlan StoreFenceAgent(const NodeState& state, const failover::Member& member,
                            const std::optional<fencing::FenceAgent>& agent) {
  const std::optional<fencing::FenceAgent> before = fencing::FindAgent(state.cluster, member.id);
  CommandPlan plan;
  plan.entry = failover::PutRecord{fencing::kAgentSpace, failover::NodeKey(member.id),
                                   agent ? Encode(*agent) : "", std::nullopt, std::nullopt};
  plan.change = {member.info.name, before ? before->command : "", agent ? agent->command : ""};
  return plan;
}

Result<CommandPlan> SetFenceAgent(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> member = state.NamedMember(call, "node");
  if (!member.ok()) {
    return member.status();
  }
  const Result<fencing::FenceAgent> agent =
      fencing::MakeAgent(call.Text("command").value_or(""), call.Text("options").value_or("{}"),
                         call.Text("secret").value_or("{}"), IsAgentFile);
  if (!agent.ok()) {
    return agent.status();
  }
  return StoreFenceAgent(state, *member.value(), agent.value());
}

Result<CommandPlan> DropFenceAgent(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> member = state.NamedMember(call, "node");
  if (!member.ok()) {
    return member.status();
  }
  if (!fencing::FindAgent(state.cluster, member.value()->id)) {
    return NoFenceAgent(*member.value());
  }
  return StoreFenceAgent(state, *member.value(), std::nullopt);
}

Outcome PowerStatus(const NodeState& state, failover::NodeId node,
                    const fencing::AgentResult& result) {
  const std::string agent = "the fence agent of node \"" + state.cluster.NameOf(node) + "\"";
  if (result.exit_code == fencing::kPowerIsOn) {
    return std::string("on");
  }
  if (result.exit_code != fencing::kPowerIsOff) {
    const bool lacks_plug = result.text.find("enter plug number") != std::string::npos;
    return Status::Error("58000", agent + " failed")
        .WithDetail("It ended with: " + result.text)
        .WithHint(lacks_plug ? "The agent ignores the node's name. Name its machine or outlet in "
                               "the option \"plug\"."
                             : "");
  }
  if (state.FreshReport(node) != nullptr) {
    return Status::Error("58000", agent + " reports that the power is off, but the node answers")
        .WithDetail("It ended with: " + result.text)
        .WithHint("Check that its options name this node's machine.");
  }
  return std::string("off");
}

Result<CommandPlan> CheckFenceAgent(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> member = state.NamedMember(call, "node");
  if (!member.ok()) {
    return member.status();
  }
  const failover::NodeId node = member.value()->id;
  const std::optional<fencing::FenceAgent> agent = fencing::FindAgent(state.cluster, node);
  if (!agent) {
    return NoFenceAgent(*member.value());
  }
  if (const Result<std::string> command = CommandToRun(*agent, IsAgentFile); !command.ok()) {
    return command.status();
  }
  CommandPlan plan;
  plan.completion =
      [node, status = std::make_shared<FenceAgentCall>(
                 state.cluster, node, fencing::AgentAction::kStatus)](const NodeState& now) {
        const std::optional<fencing::AgentResult>& result = status->Poll();
        return result ? PowerStatus(now, node, *result) : std::nullopt;
      };
  return plan;
}

const RegisteredCommand kSetFenceAgent("set_fence_agent", SetFenceAgent);
const RegisteredCommand kDropFenceAgent("drop_fence_agent", DropFenceAgent);
const RegisteredCommand kCheckFenceAgent("check_fence_agent", CheckFenceAgent);

}  // namespace
}  // namespace pgquorum::consensus
