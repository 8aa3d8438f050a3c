// system.stop_node(): a fast shutdown of a node that the cluster can spare.
#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_control.h"
#include "raftlog/runtime/host.h"

namespace pgquorum::consensus {
namespace {

using failover::Order;
using failover::TimeNs;

class StopTask : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& host) override {
    const std::optional<Order> order = FindOrder(state.cluster, Order::Kind::kStop);
    if (!order || order->node != state.self || stopped_) {
      return failover::kNever;
    }
    const failover::BootId boot = OwnReport(state).boot;
    proposer_.Propose(NextStopStep(InputsOf(state), boot), state, host);
    if (state.current && MustStop(state.cluster, state.self, boot) && HandedOver(state, host)) {
      LogLine("shutting down: asked for by " + order->requested_by);
      stopped_ = StopServer(StopMode::kFast).ok();
    }
    return order->open() || order->boot != boot ? state.Now() + kOrderPoll : failover::kNever;
  }

  Outcome Answer(const NodeState& state, const std::string& /*caller*/,
                 const std::string& request) override {
    return request == kStopWarningRequest ? Outcome(StopWarning(InputsOf(state), state.self))
                                          : std::nullopt;
  }

 private:
  // A Raft leader hands over first: that is quicker than an election.
  bool HandedOver(const NodeState& state, TaskHost& host) {
    constexpr TimeNs kHandOverTimeout = 2000 * failover::kMs;
    if (state.IsLeader() && hand_over_until_ == 0) {
      hand_over_until_ = state.Now() + kHandOverTimeout;
      host.raft_host().TransferLeadership(raft::NodeId(state.cluster.appointment().node.value()),
                                          [](const Status&) {});
    }
    return !state.IsLeader() || state.Now() >= hand_over_until_;
  }

  StepProposer proposer_;
  TimeNs hand_over_until_ = 0;
  bool stopped_ = false;
};

Outcome StopOutcome(const NodeState& state, const Order& asked) {
  const std::string name = state.cluster.NameOf(asked.node);
  if (asked.node == state.self && MustStop(state.cluster, asked.node, asked.boot)) {
    return name + " is shutting down";
  }
  if (IsDown(state, asked.node)) {
    return name + " is stopped";
  }
  const failover::NodeReport* report = state.FreshReport(asked.node);
  if (report != nullptr && report->boot != asked.boot) {
    return Status::Error("55000", "node \"" + name + "\" has started again")
        .WithHint("If a service manager restarts it, stop it through the service manager.");
  }
  const std::optional<Order> order = FindOrder(state.cluster, Order::Kind::kStop);
  if (order && order->id == asked.id && order->state == Order::State::kFailed) {
    return RefuseNodeAction(state, asked.node, "stopped", order->detail);
  }
  return std::nullopt;
}

std::string WhyNotStopNow(const NodeState& state, const Order& order) {
  if (state.FreshReport(order.node) == nullptr) {
    return "it does not answer";
  }
  const std::optional<Order> other = FindOrder(state.cluster, Order::Kind::kStop);
  if (other && other->state == Order::State::kPending && other->node != order.node &&
      other->due_us > order.requested_us && !IsDown(state, other->node)) {
    return "node " + state.cluster.NameOf(other->node) + " is being stopped";
  }
  return WhyNotStop(InputsOf(state), order.node);
}

Result<CommandPlan> StopNodeCommand(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> member = state.NamedMember(call, "node");
  if (!member.ok()) {
    return member.status();
  }
  const std::string& name = member.value()->info.name;
  Order order = NewOrder(Order::Kind::kStop, member.value()->id, call, state);
  CommandPlan plan;
  if (IsDown(state, order.node)) {
    plan.summary = name + " is stopped already";
    plan.completion = [text = plan.summary](const NodeState&) { return Outcome(text); };
    return plan;
  }
  const std::string why_not = WhyNotStopNow(state, order);
  if (!why_not.empty()) {
    return RefuseNodeAction(state, order.node, "stopped", why_not);
  }
  order.boot = state.FreshReport(order.node)->boot;
  plan.entry = StoreOrder(order);
  plan.change = {.object = name, .old_value = "running", .new_value = "stopped"};
  plan.summary = "would shut down the server of " + name + ", which stays a member";
  plan.completion = [order](const NodeState& now) { return StopOutcome(now, order); };
  plan.ends_session = [order](const NodeState& now) {
    return order.node == now.self && MustStop(now.cluster, order.node, order.boot);
  };
  return plan;
}

const RegisteredTask<StopTask> kStopTask;
const RegisteredCommand kStopNode("stop_node", StopNodeCommand);

}  // namespace
}  // namespace pgquorum::consensus
