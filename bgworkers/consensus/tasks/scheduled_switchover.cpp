// system.schedule_switchover(), system.cancel_switchover() and system.scheduled_switchover.
#include <array>
#include <ctime>

#include "bgworkers/consensus/order_support.h"
#include "cluster/policy/verification_policy.h"

namespace pgquorum::consensus {
namespace {

using failover::NodeId;
using failover::Order;
using failover::TimeNs;

constexpr int64_t kLongestScheduleUs = int64_t{366} * 24 * 3600 * 1'000'000;

std::string DescribeSchedule(const NodeState& state, const Order& order) {
  const std::time_t seconds = order.due_us / 1'000'000;
  std::tm utc = {};
  std::array<char, 32> time = {};
  (void)std::strftime(time.data(), time.size(), "%F %T UTC", gmtime_r(&seconds, &utc));
  return "switchover to " + (order.node ? state.cluster.NameOf(order.node) : "the best node") +
         " at " + time.data();
}

class ScheduleTask : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& host) override {
    const std::optional<Order> order = FindOrder(state.cluster, Order::Kind::kSwitchover);
    if (!order || !order->open()) {
      if (order && order->id == awaited_) {
        LogLine("scheduled " + DescribeSchedule(state, *order) + ": " + ToString(order->state) +
                (order->detail.empty() ? "" : ": " + order->detail));
      }
      awaited_ = {};
      return ScheduleDrill(state, host);
    }
    if (state.current) {
      awaited_ = order->id;
    }
    if (state.IsLeader()) {
      proposer_.Propose(NextScheduleStep(InputsOf(state)), state, host);
    }
    return state.Now() + kOrderPoll;
  }

 private:
  TimeNs ScheduleDrill(const NodeState& state, TaskHost& host) {
    if (const NodeId target = state.IsLeader() ? DrillTarget(InputsOf(state)) : NodeId()) {
      const FunctionCall call("switchover_drill", "");
      proposer_.Propose(StoreOrder(NewOrder(Order::Kind::kSwitchover, target, call, state)), state,
                        host);
    }
    return state.Now() + 10 * kOrderPoll;
  }

  StepProposer proposer_;
  failover::RequestId awaited_;
};

// Only what will not have changed by itself when the time comes.
std::string WhyNeverTarget(const failover::ClusterState& cluster, NodeId target) {
  const failover::Member* member = cluster.FindMember(target);
  if (member != nullptr && (!member->data() || !member->info.voting)) {
    return "node " + member->info.name + " is " + (member->data() ? "an observer" : "a witness");
  }
  return failover::Coordinator::WhyNotTarget(cluster, target);
}

Result<CommandPlan> ScheduleSwitchover(const FunctionCall& call, const NodeState& state) {
  const Result<NodeId> target = TargetOf(call, state);
  if (!target.ok()) {
    return target.status();
  }
  Order order = NewOrder(Order::Kind::kSwitchover, target.value(), call, state);
  const std::optional<int64_t> at_us = call.Integer("at");
  if (!at_us) {
    return Status::Error("22004", "the time of the switchover must not be null");
  }
  if (*at_us <= order.requested_us || *at_us - order.requested_us > kLongestScheduleUs) {
    return Status::Error("22023", "the time of the switchover must lie within the next 366 days")
        .WithHint("system.failover() switches over now.");
  }
  order.due_us = *at_us;
  if (std::string why_not = WhyNeverTarget(state.cluster, order.node); !why_not.empty()) {
    return Status::Error("RX100", "the failover is refused").WithDetail(std::move(why_not));
  }
  const std::optional<Order> present = FindOrder(state.cluster, Order::Kind::kSwitchover);
  if (present && present->open()) {
    return Status::Error("55000",
                         "a " + DescribeSchedule(state, *present) + " is scheduled already")
        .WithHint("Call system.cancel_switchover() first.");
  }
  const std::string what = DescribeSchedule(state, order);
  CommandPlan plan{StoreOrder(order),
                   [what](const NodeState&) { return Outcome("scheduled a " + what); }};
  plan.summary = "would schedule a " + what;
  plan.change = {.object = "scheduled switchover", .old_value = "", .new_value = what};
  return plan;
}

Result<CommandPlan> CancelSwitchover(const FunctionCall& /*call*/, const NodeState& state) {
  const std::optional<Order> order = FindOrder(state.cluster, Order::Kind::kSwitchover);
  if (!order || !order->open()) {
    return Status::Error("55000", "no switchover is scheduled")
        .WithHint("system.scheduled_switchover shows the outcome of the last one.");
  }
  if (order->state == Order::State::kRunning) {
    return Status::Error("55000", "the scheduled switchover has begun");
  }
  const std::string what = DescribeSchedule(state, *order);
  CommandPlan plan{RemoveOrder(*order),
                   [what](const NodeState&) { return Outcome("canceled the " + what); }};
  plan.summary = "would cancel the " + what;
  plan.change = {.object = "scheduled switchover", .old_value = what, .new_value = ""};
  return plan;
}

void ScheduleRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  if (const std::optional<Order> order = FindOrder(state.cluster, Order::Kind::kSwitchover)) {
    rows.Time(order->due_us);
    rows.TextOrNull(order->node ? state.cluster.NameOf(order->node) : "");
    rows.Text(ToString(order->state));
    rows.Text(order->requested_by);
    rows.Time(order->requested_us);
    rows.TextOrNull(order->detail);
    rows.EndRow();
  }
}

const RegisteredTask<ScheduleTask> kScheduleTask;
const RegisteredCommand kScheduleSwitchover("schedule_switchover", ScheduleSwitchover);
const RegisteredCommand kCancelSwitchover("cancel_switchover", CancelSwitchover);
const RegisteredView kScheduleView("scheduled_switchover", ScheduleRows);

}  // namespace
}  // namespace pgquorum::consensus
