// system.reinitialize_node() and system.reinitializations. The node accepts the order here; its
// failover agent then repairs it by the usual rules (failover::MustReinitialize).
#include "pgcommon/pg.h"

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/order_support.h"
#include "pgcommon/shmem.h"

namespace pgquorum::consensus {
namespace {

using failover::Order;
using failover::TimeNs;

// An order that the node has not accepted by then is dropped.
constexpr int64_t kReinitializeExpiryUs = 3'600'000'000;

class ReinitializeTask : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& host) override {
    const std::optional<Order> order =
        FindOrder(state.cluster, Order::Kind::kReinitialize, state.self);
    if (!order || !order->open()) {
      return failover::kNever;
    }
    const failover::LocalFacts& facts = host.server().facts();
    const shared::IntentOutcome outcome = shmem::Attach()->boot.intent_outcome;
    LastRepair repair{outcome == shared::IntentOutcome::kRecloned};
    if (outcome == shared::IntentOutcome::kFailed) {
      repair.failure = facts.detail;
    }
    proposer_.Propose(NextReinitializeStep(InputsOf(state), facts.boot, repair), state, host);
    return state.Now() + kOrderPoll;
  }

 private:
  StepProposer proposer_;
};

bool RestartsHere(const NodeState& state, failover::NodeId node) {
  return node == state.self && MustReinitialize(state.cluster, node, OwnReport(state).boot);
}

Outcome ReinitializeOutcome(const NodeState& state, failover::NodeId node) {
  const std::string name = state.cluster.NameOf(node);
  const std::optional<Order> order = FindOrder(state.cluster, Order::Kind::kReinitialize, node);
  if (!order || state.cluster.FindMember(node) == nullptr) {
    return RefuseNodeAction(state, node, "reinitialized", "it has left the cluster");
  }
  if (RestartsHere(state, node)) {
    return name + " restarts to take a new base backup";
  }
  if (order->state == Order::State::kPending && IsDown(state, node)) {
    return name + " is not running; it takes a new base backup if it is started within an hour";
  }
  if (order->open()) {
    return std::nullopt;
  }
  if (order->state != Order::State::kSucceeded) {
    return RefuseNodeAction(state, node, "reinitialized",
                            order->detail.empty() ? "the base backup failed" : order->detail);
  }
  const failover::NodeReport* report = state.FreshReport(node);
  const bool serves = report != nullptr && report->clients_admitted;
  return serves ? Outcome(name + " is reinitialized") : std::nullopt;
}

Result<CommandPlan> ReinitializeNode(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> member = state.NamedMember(call, "node");
  if (!member.ok()) {
    return member.status();
  }
  const failover::NodeId node = member.value()->id;
  const std::string why_not = WhyNotReinitialize(InputsOf(state), node);
  if (!why_not.empty()) {
    return RefuseNodeAction(state, node, "reinitialized", why_not);
  }
  CommandPlan plan;
  plan.completion = [node](const NodeState& now) { return ReinitializeOutcome(now, node); };
  plan.ends_session = [node](const NodeState& now) { return RestartsHere(now, node); };
  const std::optional<Order> present = FindOrder(state.cluster, Order::Kind::kReinitialize, node);
  if (present && present->state == Order::State::kRunning) {
    plan.summary = "would wait for the running reinitialization of " + member.value()->info.name;
    return plan;
  }
  Order order = NewOrder(Order::Kind::kReinitialize, node, call, state);
  order.due_us = order.requested_us + kReinitializeExpiryUs;
  plan.entry = StoreOrder(order);
  plan.change = {
      .object = member.value()->info.name, .old_value = "", .new_value = "new base backup"};
  plan.summary = "would replace the data of " + member.value()->info.name +
                 " with a base backup of " + state.cluster.NameOf(state.cluster.appointment().node);
  return plan;
}

void ReinitializationRows(const FunctionCall& /*call*/, const NodeState& state,
                          shared::RowWriter& rows) {
  for (const auto& [id, member] : state.cluster.members()) {
    if (const auto order = FindOrder(state.cluster, Order::Kind::kReinitialize, id)) {
      rows.Text(member.info.name);
      rows.Text(ToString(order->state));
      rows.Text(order->requested_by);
      rows.Time(order->requested_us);
      rows.TextOrNull(order->detail);
      rows.EndRow();
    }
  }
}

const RegisteredTask<ReinitializeTask> kReinitializeTask;
const RegisteredCommand kReinitializeNode("reinitialize_node", ReinitializeNode);
const RegisteredView kReinitializationsView("reinitializations", ReinitializationRows);

}  // namespace
}  // namespace pgquorum::consensus
