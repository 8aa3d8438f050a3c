#include "bgworkers/consensus/order_support.h"

#include <algorithm>

#include "bgworkers/consensus/wall_clock.h"
#include "pgcommon/pg.h"

namespace pgquorum::consensus {

using failover::NodeId;
using failover::Order;

OrderInputs InputsOf(const NodeState& state) {
  return {state.cluster, state.peers, state.raft_voters,
          state.self,    state.Now(), UnixMicroseconds()};
}

const failover::NodeReport& OwnReport(const NodeState& state) {
  static const failover::NodeReport kNoReportYet;
  const failover::PeerView* own = state.FindPeer(state.self);
  return own != nullptr && own->report ? *own->report : kNoReportYet;
}

Order NewOrder(Order::Kind kind, NodeId node, const FunctionCall& call, const NodeState& state) {
  constexpr int64_t kLongestWaitMs = 3'600'000;
  Order order;
  order.kind = kind;
  order.node = node;
  order.requested_by = call.user();
  order.requested_us = UnixMicroseconds();
  order.id =
      failover::RequestId(static_cast<uint64_t>(order.requested_us) << 8 ^ state.self.value());
  order.due_us =
      order.requested_us + std::min(call.Integer("timeout").value_or(0), kLongestWaitMs) * 1000;
  order.epoch = state.cluster.highest_epoch();
  if (const std::optional<Order> present = FindOrder(state.cluster, kind, node)) {
    order.version = present->version;
  }
  return order;
}

Result<NodeId> TargetOf(const FunctionCall& call, const NodeState& state) {
  if (call.Text("target").value_or("").empty()) {
    return NodeId();
  }
  const Result<const failover::Member*> member = state.NamedMember(call, "target");
  return member.ok() ? Result<NodeId>(member.value()->id) : member.status();
}

bool IsDown(const NodeState& state, NodeId node) {
  const failover::PeerView* peer = state.FindPeer(node);
  const failover::Member* member = state.cluster.FindMember(node);
  // A witness may have no listener that could be probed.
  return peer != nullptr && peer->reset_at != 0 &&
         (peer->listener_refused || (member != nullptr && member->info.listen_host.empty()));
}

Status RefuseNodeAction(const NodeState& state, NodeId node, const std::string& action,
                        const std::string& why_not) {
  if (why_not.empty()) {
    return Status::Ok();
  }
  return Status::Error("55000", "node \"" + state.cluster.NameOf(node) + "\" is not " + action +
                                    ": " + why_not)
      .WithHint(state.cluster.appointment().node == node
                    ? "system.failover() makes another node the primary, and restarts this one."
                    : "system.cluster_health shows what is wrong.");
}

Status CheckRestart(const NodeState& state, NodeId node) {
  const failover::PeerView* peer = state.FindPeer(node);
  const std::string why_not = WhyNotStop(InputsOf(state), node);
  const bool unknown = why_not.empty() && (peer == nullptr || !peer->report);
  return RefuseNodeAction(state, node, "restarted", unknown ? "it has not been heard of" : why_not);
}

void LogLine(const std::string& line) {
  ereport(LOG, (errmsg_internal("pgquorum: %s", line.c_str())));
}

bool StepProposer::busy(const NodeState& state) const {
  return in_flight_ || !state.current || state.Now() < resume_at_;
}

void StepProposer::Propose(const OrderStep& step, const NodeState& state, TaskHost& host) {
  constexpr failover::TimeNs kPause = 500 * failover::kMs;
  if (!step || busy(state)) {
    return;
  }
  in_flight_ = true;
  host.Propose(*step, [this, now = state.Now()](const Status& status) {
    in_flight_ = false;
    resume_at_ = status.ok() ? 0 : now + kPause;
  });
}

}  // namespace pgquorum::consensus
