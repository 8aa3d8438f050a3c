// The dry runs of the commands that have a request of their own (node_failover.cpp,
// node_restart.cpp). They have no entry, so they change nothing however they are called.
#include "bgworkers/consensus/order_support.h"

namespace pgquorum::consensus {
namespace {

using failover::NodeId;

CommandPlan Would(std::string summary) {
  CommandPlan plan;
  plan.summary = "would " + std::move(summary);
  return plan;
}

std::string FromPrimary(const NodeState& state) {
  return "from " + state.cluster.NameOf(state.cluster.appointment().node);
}

Result<CommandPlan> DryFailover(const FunctionCall& call, const NodeState& state) {
  Result<NodeId> target = TargetOf(call, state);
  if (target.ok()) {
    target = CheckSwitchover(InputsOf(state), target.value());
  }
  if (!target.ok()) {
    return target.status();
  }
  return Would("switch over " + FromPrimary(state) + " to " + state.cluster.NameOf(target.value()));
}

Result<CommandPlan> DryForceFailover(const FunctionCall& call, const NodeState& state) {
  const Result<NodeId> target = TargetOf(call, state);
  if (!target.ok()) {
    return target.status();
  }
  const bool accept_loss = call.Bool("accept_loss").value_or(false);
  const OrderInputs in = InputsOf(state);
  if (Status possible = CheckForcedFailover(in, target.value(), accept_loss); !possible.ok()) {
    return possible;
  }
  if (!state.HasQuorum()) {
    return Status::Error("RX000", "this node does not reach a majority of the cluster");
  }
  std::string text = "force a failover " + FromPrimary(state) + " to " +
                     (target.value() ? state.cluster.NameOf(target.value()) : "the best node");
  if (target.value() && state.FreshReport(target.value()) == nullptr) {
    text += "; it does not answer, so another node would become the primary";
  }
  if (accept_loss) {
    text += "; acknowledged commits may be lost";
  } else if (!CanRecruit(in)) {
    text += "; too few voters answer, so there may be no primary until more do";
  }
  return Would(std::move(text));
}

Result<CommandPlan> DryRestartNode(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> member = state.NamedMember(call, "node");
  if (!member.ok()) {
    return member.status();
  }
  const Status possible = CheckRestart(state, member.value()->id);
  return possible.ok() ? Result<CommandPlan>(Would("restart " + member.value()->info.name))
                       : possible;
}

const RegisteredCommand kDryFailover("failover", DryFailover);
const RegisteredCommand kDryForceFailover("force_failover", DryForceFailover);
const RegisteredCommand kDryRestartNode("restart_node", DryRestartNode);

}  // namespace
}  // namespace pgquorum::consensus
