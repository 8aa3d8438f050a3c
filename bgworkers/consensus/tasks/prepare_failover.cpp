// system.prepare_failover(): a checkpoint on the primary, then a restartpoint on the target, so
// that a switchover that follows has little to write and to replay.
#include <map>

#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_facts.h"
#include "bgworkers/consensus/postgres/postgres_promote.h"
#include "bgworkers/consensus/wall_clock.h"

namespace pgquorum::consensus {
namespace {

using failover::NodeId;
using failover::Order;
using failover::TimeNs;

class PrepareTask : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& host) override {
    TimeNs next = failover::kNever;
    for (const auto& [id, member] : state.cluster.members()) {
      const std::optional<Order> order = FindOrder(state.cluster, Order::Kind::kPrepare, id);
      if (!order || !order->open() || order->epoch != state.cluster.highest_epoch() ||
          UnixMicroseconds() > order->due_us) {
        checkpoints_.erase(id);
        continue;
      }
      next = state.Now() + kOrderPoll;
      if (proposer_.busy(state)) {
        continue;
      }
      const failover::NodeReport& own = OwnReport(state);
      if (order->state == Order::State::kPending && own.pg == failover::PgState::kPrimary) {
        proposer_.Propose(TakeCheckpoint(*order), state, host);
      } else if (order->state == Order::State::kRunning && id == state.self &&
                 own.replay_lsn > order->lsn) {
        proposer_.Propose(TakeRestartpoint(*order), state, host);
      }
    }
    return next;
  }

 private:
  struct Asked {
    failover::RequestId order;
    Lsn insert;
  };

  static Lsn RedoPoint() {
    const Result<ControlFact> control = ReadControlFile();
    return control.ok() ? control.value().checkpoint_redo : Lsn();
  }

  static OrderStep Request(const Order& order) {
    const Status asked = RequestCheckpointNow();
    return asked.ok() ? OrderStep() : MoveOrder(order, Order::State::kFailed, asked.message());
  }

  OrderStep TakeCheckpoint(Order order) {
    Asked& asked = checkpoints_[order.node];
    if (asked.order != order.id) {
      asked = {order.id, InsertedEnd()};
      return Request(order);
    }
    order.lsn = RedoPoint();
    return order.lsn < asked.insert ? OrderStep() : MoveOrder(order, Order::State::kRunning);
  }

  // Asks again and again: the server skips a restartpoint before it has replayed the checkpoint's
  // record.
  static OrderStep TakeRestartpoint(const Order& order) {
    return RedoPoint() < order.lsn ? Request(order) : MoveOrder(order, Order::State::kSucceeded);
  }

  StepProposer proposer_;
  std::map<NodeId, Asked> checkpoints_;  // by target
};

Outcome PrepareOutcome(const NodeState& state, const Order& asked) {
  const OrderInputs in = InputsOf(state);
  if (const Result<NodeId> safe = CheckSwitchover(in, asked.node, /*may_lag=*/true); !safe.ok()) {
    return safe.status();
  }
  const std::optional<Order> order = FindOrder(state.cluster, Order::Kind::kPrepare, asked.node);
  if (!order || order->state == Order::State::kFailed ||
      order->epoch != state.cluster.highest_epoch()) {
    return Status::Error("RX100", "the failover could not be prepared")
        .WithDetail(order && !order->detail.empty() ? order->detail : "The primary has changed.");
  }
  if (order->open() || !CheckSwitchover(in, asked.node).ok()) {
    return std::nullopt;
  }
  return state.cluster.NameOf(asked.node) + " is ready to become the primary";
}

Result<CommandPlan> PrepareFailover(const FunctionCall& call, const NodeState& state) {
  Result<NodeId> target = TargetOf(call, state);
  if (target.ok()) {
    target = CheckSwitchover(InputsOf(state), target.value(), /*may_lag=*/true);
  }
  if (!target.ok()) {
    return target.status();
  }
  const Order order = NewOrder(Order::Kind::kPrepare, target.value(), call, state);
  failover::PutRecord put = StoreOrder(order);
  put.expected_version.reset();  // it may replace one that is in progress
  CommandPlan plan{put, [order](const NodeState& now) { return PrepareOutcome(now, order); }};
  plan.summary = "would run a checkpoint on " +
                 state.cluster.NameOf(state.cluster.appointment().node) +
                 " and a restartpoint on " + state.cluster.NameOf(order.node);
  plan.change = {
      .object = state.cluster.NameOf(order.node), .old_value = "", .new_value = "prepared"};
  return plan;
}

const RegisteredTask<PrepareTask> kPrepareTask;
const RegisteredCommand kPrepareFailover("prepare_failover", PrepareFailover);

}  // namespace
}  // namespace pgquorum::consensus
