#include "cluster/policy/order_policy.h"

#include <algorithm>

#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/regions.h"
#include "cluster/policy/restart_policy.h"

#include "base/pure.h"

namespace pgquorum::consensus {

using failover::Coordinator;
using failover::NodeId;
using failover::Order;
using failover::RequestKind;

namespace {

failover::CoordinatorInputs AsCoordinator(const OrderInputs& in) {
  return failover::WithoutRaft(in.cluster, in.peers, in.now, in.wall_us);
}

Status FailoverRefused(std::string why) {
  return Status::Error("RX100", "the failover is refused").WithDetail(std::move(why));
}

Status RehearseRequest(const OrderInputs& in, RequestKind kind, NodeId target, bool accept_loss) {
  failover::ClusterState copy = in.cluster;
  const failover::RequestFailover request{
      failover::RequestId(UINT64_MAX), kind, target, accept_loss, "", in.wall_us};
  const Status down = CheckNotDown(in, request);
  return down.ok() ? copy.Apply(copy.applied_index() + 1, request).status : down;
}

bool HasSettledPrimary(const failover::ClusterState& cluster) {
  return !cluster.recruiting() && cluster.appointment().settled;
}

bool PrimaryWorks(const OrderInputs& in) {
  const failover::Appointment& appointment = in.cluster.appointment();
  const failover::NodeReport* report = FreshReport(AsCoordinator(in), appointment.node);
  return HasSettledPrimary(in.cluster) && report != nullptr && report->boot == appointment.boot &&
         report->pg == failover::PgState::kPrimary && Healthy(*report);
}

// Another node that has accepted an order which takes it down, and may still look healthy.
std::string WhoGoesDown(const OrderInputs& in, NodeId node) {
  for (const auto& [id, member] : in.cluster.members()) {
    const failover::NodeReport* report = FreshReport(AsCoordinator(in), id);
    if (id == node || report == nullptr) {
      continue;
    }
    if (MustStop(in.cluster, id, report->boot)) {
      return "node " + member.info.name + " is being stopped";
    }
    if (MustReinitialize(in.cluster, id, report->boot)) {
      return "node " + member.info.name + " is being reinitialized";
    }
  }
  return "";
}

}  // namespace

Status CheckNotDown(const OrderInputs& in, const failover::RequestFailover& request) {
  const failover::Member* member = in.cluster.FindMember(request.target);
  const bool left_voters = member != nullptr && member->data() && member->info.voting &&
                           !in.cluster.IsVoterOfAnyRule(member->id) &&
                           !MaySucceedPrimary(in.cluster, member->id);
  if (!left_voters || request.accept_loss) {
    return Status::Ok();
  }
  if (IsDrained(in.cluster, member->id)) {
    return FailoverRefused(Coordinator::WhyNotTarget(in.cluster, member->id));
  }
  if (FreshReport(AsCoordinator(in), member->id) != nullptr) {
    return Status::Ok();
  }
  return FailoverRefused("node " + member->info.name + failover::kDoesNotAnswer);
}

Result<NodeId> CheckSwitchover(const OrderInputs& in, NodeId target, bool may_lag) {
  if (Status accepted = RehearseRequest(in, RequestKind::kSwitchover, target, false);
      !accepted.ok()) {
    return accepted;
  }
  const NodeId chosen = target ? target : Coordinator::ChooseTarget(AsCoordinator(in));
  std::string why_not = Coordinator::WhyNotSwitchover(AsCoordinator(in), chosen, may_lag);
  if (!why_not.empty()) {
    return FailoverRefused(std::move(why_not));
  }
  return chosen;
}

Status CheckForcedFailover(const OrderInputs& in, NodeId target, bool accept_loss) {
  std::string why_not = Coordinator::WhyNotTarget(in.cluster, target);
  return why_not.empty() ? RehearseRequest(in, RequestKind::kForceFailover, target, accept_loss)
                         : FailoverRefused(std::move(why_not));
}

bool CanRecruit(const OrderInputs& in) {
  return Coordinator::EnoughAnswer(AsCoordinator(in), /*without_primary=*/false);
}

Result<RequestKind> CheckTrigger(const OrderInputs& in) {
  if (CheckSwitchover(in, in.self).ok()) {
    return RequestKind::kSwitchover;
  }
  if (Status possible = CheckForcedFailover(in, in.self, false); !possible.ok()) {
    return possible;
  }
  const failover::NodeReport* own = FreshReport(AsCoordinator(in), in.self);
  if (own == nullptr || !Healthy(*own)) {
    return FailoverRefused("this node is not healthy");
  }
  if (!CanRecruit(in)) {
    return FailoverRefused("too few voters answer");
  }
  return RequestKind::kForceFailover;
}

std::string WhyNotStop(const OrderInputs& in, NodeId node) {
  const std::string why_not = WhyNotRestart({in.cluster, in.peers, in.voters, in.now}, node);
  return why_not.empty() ? WhoGoesDown(in, node) : why_not;
}

std::string StopWarning(const OrderInputs& in, NodeId node) {
  const RestartInputs restart{in.cluster, in.peers, in.voters, in.now};
  if (!in.cluster.created() || in.cluster.members().size() < 2 || !PrimaryWorks(in) ||
      !FreshReport(AsCoordinator(in), in.cluster.appointment().node)->gate_open) {
    return "";
  }
  std::string why;
  if (IsNeededForMajority(restart, node)) {
    why = "the other voters that answer are no majority";
  } else if (in.cluster.appointment().node != node) {
    why = WhyNotRestart(restart, node);
  } else if (std::ranges::none_of(in.cluster.members(), [&](const auto& member) {
               return member.first != node && Coordinator::WhyNotSwitchover(
                                                  AsCoordinator(in), member.first, /*may_lag=*/true)
                                                  .empty();
             })) {
    why = "no standby can take over";
  }
  return why.empty() ? "" : "stopping " + in.cluster.NameOf(node) + " ends all writes: " + why;
}

// A settled primary that works has every acknowledged commit. The agent's repair rules check again
// before any WAL is given up.
std::string WhyNotReinitialize(const OrderInputs& in, NodeId node) {
  const failover::Member* member = in.cluster.FindMember(node);
  if (member == nullptr || member->state == failover::MemberState::kLeaving) {
    return "it is leaving the cluster";
  }
  if (!member->data()) {
    return "it is a witness and holds no data";
  }
  if (in.cluster.appointment().node != node && !PrimaryWorks(in)) {
    return "there is no working primary, so it may have the only copy of a commit";
  }
  return WhyNotStop(in, node);
}

OrderStep NextScheduleStep(const OrderInputs& in) {
  const std::optional<Order> order = FindOrder(in.cluster, Order::Kind::kSwitchover);
  if (!order || !order->open() ||
      (order->state == Order::State::kPending && in.wall_us < order->due_us)) {
    return std::nullopt;
  }
  if (const failover::FailoverRequest* request = in.cluster.FindRequest(order->id)) {
    if (request->outcome == failover::RequestOutcome::kPending) {
      return std::nullopt;
    }
    const bool done = request->outcome == failover::RequestOutcome::kDone;
    return MoveOrder(*order, done ? Order::State::kSucceeded : Order::State::kFailed,
                     request->detail);
  }
  if (order->node && in.cluster.FindMember(order->node) == nullptr) {
    return MoveOrder(*order, Order::State::kFailed, "the target is not a member any more");
  }
  if (order->node == in.cluster.appointment().node && PrimaryWorks(in)) {
    return MoveOrder(*order, Order::State::kSucceeded, "the target was the primary already");
  }
  const Status possible = CheckSwitchover(in, order->node).status();
  const int64_t late_us = in.wall_us - order->due_us;
  if (late_us > in.cluster.settings().scheduled_switchover_window / 1000) {
    const std::string why =
        possible.ok() ? "the cluster was down or had no majority" : possible.detail();
    return MoveOrder(
        *order, Order::State::kMissed,
        "dropped " + std::to_string(late_us / 1'000'000) + " s after its time: " + why);
  }
  if (!possible.ok()) {
    return std::nullopt;
  }
  // Marked first: a cancellation either comes before the mark, or is refused.
  if (order->state == Order::State::kPending) {
    return MoveOrder(*order, Order::State::kRunning);
  }
  return SwitchoverOf(*order, order->node, in.wall_us);
}

OrderStep NextDrainStep(const OrderInputs& in) {
  const std::optional<Order> order = FindOrder(in.cluster, Order::Kind::kDrain, in.self);
  if (!order || in.cluster.appointment().node != in.self || !PrimaryWorks(in) ||
      in.cluster.PendingRequest() != nullptr) {
    return std::nullopt;
  }
  // One attempt only: each may hold up writes for switchover_timeout.
  if (in.cluster.FindRequest(order->id) != nullptr) {
    return RemoveOrder(*order);
  }
  return SwitchoverOf(*order, NodeId(), in.wall_us);
}

OrderStep NextStopStep(const OrderInputs& in, failover::BootId boot) {
  const std::optional<Order> order = FindOrder(in.cluster, Order::Kind::kStop);
  if (!order || order->node != in.self) {
    return std::nullopt;
  }
  if (order->boot != boot) {
    return RemoveOrder(*order);
  }
  if (order->open() && order->epoch != in.cluster.highest_epoch()) {
    return MoveOrder(*order, Order::State::kFailed, "a failover began");
  }
  if (order->state != Order::State::kPending) {
    return std::nullopt;
  }
  const std::string why_not =
      in.wall_us > order->due_us ? "it got the order too late" : WhyNotStop(in, in.self);
  return MoveOrder(*order, why_not.empty() ? Order::State::kRunning : Order::State::kFailed,
                   why_not);
}

bool MustStop(const failover::ClusterState& cluster, NodeId node, failover::BootId boot) {
  const std::optional<Order> order = FindOrder(cluster, Order::Kind::kStop);
  return order && order->node == node && order->state == Order::State::kRunning &&
         order->boot == boot && order->epoch == cluster.highest_epoch();
}

OrderStep NextReinitializeStep(const OrderInputs& in, failover::BootId boot,
                               const LastRepair& repair) {
  std::optional<Order> order = FindOrder(in.cluster, Order::Kind::kReinitialize, in.self);
  if (!order || !order->open() || MustReinitialize(in.cluster, in.self, boot)) {
    return std::nullopt;
  }
  if (order->state == Order::State::kRunning && order->boot != boot) {
    if (repair.recloned) {
      return MoveOrder(*order, Order::State::kSucceeded);
    }
    if (repair.failure) {
      return MoveOrder(*order, Order::State::kFailed, *repair.failure);
    }
  }
  if (in.cluster.appointment().node == in.self && HasSettledPrimary(in.cluster)) {
    return MoveOrder(*order, Order::State::kFailed, "it has become the primary");
  }
  const std::string why_not = WhyNotReinitialize(in, in.self);
  if (in.wall_us > order->due_us) {
    return MoveOrder(*order, Order::State::kMissed,
                     why_not.empty() ? "it got the order too late" : why_not);
  }
  if (!why_not.empty()) {
    return std::nullopt;
  }
  order->boot = boot;
  order->epoch = in.cluster.highest_epoch();
  return MoveOrder(*order, Order::State::kRunning);
}

}  // namespace pgquorum::consensus
