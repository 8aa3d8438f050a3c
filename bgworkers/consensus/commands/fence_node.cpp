// system.fence_node(), system.unfence_node() and system.confirm_fence().
#include <memory>

#include "bgworkers/consensus/fence_agent_call.h"
#include "bgworkers/consensus/registry.h"
#include "bgworkers/consensus/wall_clock.h"
#include "cluster/failover/fence_records.h"
#include "cluster/failover/node_records.h"
#include "cluster/fencing/fence_check.h"

namespace pgquorum::consensus {
namespace {

using failover::Fence;
using failover::NodeId;

fencing::ClusterView FencingView(const NodeState& state) {
  return {state.cluster, state.peers, state.Now()};
}

std::string QuotedNode(const NodeState& state, NodeId node) {
  return "node \"" + state.cluster.NameOf(node) + "\"";
}

Status NotFenced(const NodeState& state, NodeId node) {
  return Status::Error("55000", QuotedNode(state, node) + " is not fenced")
      .WithHint("system.fences lists the fenced nodes, and system.fence_node() adds one.");
}

std::string FenceInWords(const NodeState& state, NodeId node) {
  return IsFenced(state.cluster, node) ? fencing::FenceState(state.cluster, node) : "not fenced";
}

Result<Fence> RequestedFence(const FunctionCall& call, const NodeState& state,
                             const failover::Member& member) {
  Fence fence;
  fence.by = call.user();
  fence.reason = call.Text("reason").value_or("");
  fence.at_us = UnixMicroseconds();
  const std::optional<std::string> method = call.Text("method");
  if (method && method != "power_management" && method != "network_isolation") {
    return Status::Error("22023", "invalid fencing method \"" + method->substr(0, 64) + "\"")
        .WithHint("Use network_isolation or power_management.");
  }
  fence.power = method ? method == "power_management"
                       : state.cluster.settings().fencing_method ==
                             failover::Settings::FencingMethod::kPowerManagement;
  if (fence.reason.size() > failover::kMaxFenceText) {
    return Status::Error("22001", "the reason is too long")
        .WithDetail("The limit is " + std::to_string(failover::kMaxFenceText) + " bytes.");
  }
  if (fence.power && !fencing::FindAgent(state.cluster, member.id)) {
    return Status::Error("55000", QuotedNode(state, member.id) + " has no fence agent")
        .WithHint("Set one with system.set_fence_agent(), or use method 'network_isolation'.");
  }
  if (!fence.power && !member.data()) {
    return Status::Error("22023", QuotedNode(state, member.id) + " is a witness")
        .WithDetail("It has neither clients nor WAL to be isolated from.")
        .WithHint("Use method 'power_management', or system.remove_member().");
  }
  return fence;
}

// `hands_over`: the call also waits for the next primary.
Outcome FenceOutcome(const NodeState& state, NodeId node, bool hands_over) {
  const failover::ClusterState& cluster = state.cluster;
  const std::string name = QuotedNode(state, node);
  const std::optional<Fence> fence = FindFence(cluster, node);
  if (!fence) {
    return Status::Error("55000", "the fence of " + name + " was lifted meanwhile");
  }
  if (fence->failed) {
    return Status::Error("58000", name + " could not be powered off")
        .WithDetail("It stays isolated. The last attempt ended with: " + fence->error)
        .WithHint(
            "Call system.fence_node() again, or switch it off and call system.confirm_fence().");
  }
  const bool settled = !cluster.recruiting() && cluster.appointment().settled;
  if (fencing::Leads(cluster, node) || (hands_over && !settled)) {
    return std::nullopt;
  }
  const std::string successor =
      hands_over ? "; " + QuotedNode(state, cluster.rule().primary) + " is the primary" : "";
  if (fence->verified()) {
    return name + (fence->power ? " is powered off" : " is isolated") + successor;
  }
  if (!fence->power && FencingView(state).Answering(node) == nullptr) {
    return name + " gets no more WAL, but does not answer: it may serve reads until it learns " +
           "of the fence" + successor;
  }
  return std::nullopt;
}

Result<CommandPlan> FenceNode(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> member = state.NamedMember(call, "node");
  const Result<Fence> requested =
      member.ok() ? RequestedFence(call, state, *member.value()) : member.status();
  if (!requested.ok()) {
    return requested.status();
  }
  const Fence& fence = requested.value();
  const NodeId node = member.value()->id;
  const std::string name = QuotedNode(state, node);
  const std::string harm =
      WhyFenceStopsWrites(FencingView(state), state.raft_voters, node, fence.power);
  const bool force = call.Bool("force").value_or(false);
  if (!harm.empty() && !force) {
    return Status::Error("55000", "fencing " + name + " would stop all writes")
        .WithDetail(harm)
        .WithHint("Repair the other nodes first, or insist with force => true.");
  }
  const bool primary = fencing::Leads(state.cluster, node);
  CommandPlan plan;
  plan.summary = std::string("would ") + (primary ? "move the primary and " : "") +
                 (fence.power ? "power off " : "isolate ") + name +
                 (harm.empty() ? "" : ", which stops all writes");
  plan.change = {member.value()->info.name, FenceInWords(state, node),
                 fence.power ? "power_management" : "network_isolation"};
  // A repeated call only waits, unless the fence has failed or the node was switched on again.
  const std::optional<Fence> before = FindFence(state.cluster, node);
  const bool on_again =
      fence.power && before && before->verified() && FencingView(state).Answering(node) != nullptr;
  const bool stronger =
      fence.power && before &&
      (!before->power || (!before->verified() && !MayCutPower(state.cluster, node)));
  if (!before || before->failed || on_again || stronger) {
    failover::PutRecord put = PutFence(state.cluster, node, fence);
    if (!force) {
      // Two fences that are each harmless can stop all writes together.
      put.space_version = state.cluster.applied_index();
    }
    plan.entry = put;
  } else {
    plan.summary = name + " is fenced already";
  }
  if (node == state.self && (primary || fence.power)) {
    plan.ends_session = [](const NodeState&) { return true; };
    plan.completion = [name](const NodeState&) {
      return Outcome(name + " is being fenced, which ends this session; see system.fences");
    };
  } else {
    plan.completion = [node, hands_over = primary && harm.empty()](const NodeState& now) {
      return FenceOutcome(now, node, hands_over);
    };
  }
  return plan;
}

Completion AwaitPowerOn(NodeId node) {
  return [node, call = std::shared_ptr<FenceAgentCall>()](const NodeState& now) mutable -> Outcome {
    if (!call) {
      call = std::make_shared<FenceAgentCall>(now.cluster, node, fencing::AgentAction::kOn);
    }
    const std::optional<fencing::AgentResult>& result = call->Poll();
    if (!result) {
      return std::nullopt;
    }
    if (result->exit_code != 0) {
      return Status::Error("58000", QuotedNode(now, node) + " could not be powered on")
          .WithDetail("Its fence is lifted. The agent ended with: " + result->text)
          .WithHint("Switch the machine on by hand.");
    }
    return QuotedNode(now, node) + " is unfenced and powered on";
  };
}

Completion AwaitUnfenced(NodeId node) {
  return [node, index = uint64_t{0}](const NodeState& now) mutable -> Outcome {
    index = index == 0 ? now.cluster.applied_index() : index;
    const failover::NodeReport* report = now.FreshReport(node);
    if (report != nullptr && report->applied_index < index) {
      return std::nullopt;
    }
    return QuotedNode(now, node) + " is unfenced";
  };
}

Result<CommandPlan> UnfenceNode(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> member = state.NamedMember(call, "node");
  if (!member.ok()) {
    return member.status();
  }
  const NodeId node = member.value()->id;
  const std::optional<Fence> fence = FindFence(state.cluster, node);
  if (!fence) {
    return NotFenced(state, node);
  }
  const bool power_on = call.Bool("power_on").value_or(true) && fence->power &&
                        fencing::FindAgent(state.cluster, node) &&
                        FencingView(state).Answering(node) == nullptr;
  CommandPlan plan;
  plan.entry = PutFence(state.cluster, node, std::nullopt);
  plan.completion = power_on ? AwaitPowerOn(node) : AwaitUnfenced(node);
  plan.summary = "would unfence " + QuotedNode(state, node) + (power_on ? " and power it on" : "");
  plan.change = {member.value()->info.name, FenceInWords(state, node), "not fenced"};
  return plan;
}

Result<CommandPlan> ConfirmFence(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> member = state.NamedMember(call, "node");
  if (!member.ok()) {
    return member.status();
  }
  const NodeId node = member.value()->id;
  const std::string name = QuotedNode(state, node);
  std::optional<Fence> fence = FindFence(state.cluster, node);
  if (!fence) {
    return NotFenced(state, node);
  }
  if (FencingView(state).Answering(node) != nullptr) {
    return Status::Error("55006", name + " is running")
        .WithHint("Switch its machine off first, or lift the fence with system.unfence_node().");
  }
  fence->power = true;
  fence->failed = false;
  fence->claim_term = 0;
  fence->verified_us = UnixMicroseconds();
  fence->verified_by = call.user();
  fence->by_hand = true;
  CommandPlan plan;
  plan.entry = PutFence(state.cluster, node, fence);
  plan.completion = [name](const NodeState&) { return Outcome(name + " is confirmed to be off"); };
  plan.summary = "would confirm that " + name + " is off";
  plan.change = {member.value()->info.name, FenceInWords(state, node), "confirmed to be off"};
  return plan;
}

const RegisteredCommand kFenceNode("fence_node", FenceNode);
const RegisteredCommand kUnfenceNode("unfence_node", UnfenceNode);
const RegisteredCommand kConfirmFence("confirm_fence", ConfirmFence);

}  // namespace
}  // namespace pgquorum::consensus
