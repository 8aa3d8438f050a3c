// system.drain_node(), system.undrain_node() and system.drains: takes a node out of service.
#include <charconv>

#include "bgworkers/consensus/order_support.h"
#include "bgworkers/consensus/postgres/postgres_sessions.h"
#include "cluster/failover/commit_quorum.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/regions.h"
#include "base/storage/files.h"

namespace pgquorum::consensus {
namespace {

using failover::NodeId;
using failover::Order;
using failover::TimeNs;

constexpr char kDrainTopic[] = "drain";
// In the state directory: a node that starts refuses clients before it has the Raft log.
constexpr char kDrainedFile[] = "/drained";
constexpr int64_t kMaxDrainMs = 3'600'000;
constexpr TimeNs kRejoinPatience = 2000 * failover::kMs;

// Gossip is this and the number of sessions, so that it cannot be taken for an earlier drain's.
std::string DrainPrefix(const Order& order) {
  return IdText(order.id) + " ";
}

// Unknown unless the node answers and refuses clients.
std::optional<int> SessionsLeft(const NodeState& state, const Order& order) {
  const std::string_view said = state.Gossip(order.node, kDrainTopic);
  const std::string prefix = DrainPrefix(order);
  if (!said.starts_with(prefix)) {
    return std::nullopt;
  }
  int sessions = 0;
  std::from_chars(said.data() + prefix.size(), said.data() + said.size(), sessions);
  return sessions;
}

class DrainTask : public Task {
 public:
  TimeNs Step(const NodeState& state, TaskHost& host) override {
    const std::optional<Order> order = FindOrder(state.cluster, Order::Kind::kDrain, state.self);
    const bool drained = Remember(state, host.state_directory() + kDrainedFile);
    const bool refuses = drained && OwnReport(state).pg != failover::PgState::kPrimary;
    host.RefuseClients(shared::Refusal::kDrained, refuses);
    if (!state.current) {
      return state.Now() + kOrderPoll;
    }
    if (order && refuses) {
      host.Gossip(kDrainTopic, DrainPrefix(*order) + std::to_string(EndSessions(*order, state)));
    } else {
      host.Gossip(kDrainTopic, "");
      proposer_.Propose(NextDrainStep(InputsOf(state)), state, host);
    }
    return order ? state.Now() + kOrderPoll : save_at_;
  }

 private:
  // Whether this node is drained: by the cluster's state, or by the file until that is current.
  bool Remember(const NodeState& state, const std::string& file) {
    if (!drained_) {
      drained_ = identity::FileExists(file);
    }
    if (state.current && IsDrained(state.cluster, state.self) != *drained_) {
      drained_ = !*drained_;
      LogLine(*drained_ ? "this node is being drained" : "this node is back in service");
      save_at_ = state.Now();
    }
    if (state.Now() >= save_at_) {
      const Status saved =
          *drained_ ? identity::WriteFileDurably(file, "") : identity::RemoveFileDurably(file);
      save_at_ = saved.ok() ? failover::kNever : state.Now() + kSaveAgain;
      if (!saved.ok()) {
        LogLine(saved.message());
      }
    }
    return *drained_;
  }

  // Returns how many sessions are left. The time runs on this node's clock, not the caller's.
  std::size_t EndSessions(const Order& order, const NodeState& state) {
    if (order.id != timed_) {
      timed_ = order.id;
      deadline_ = state.Now() + (order.due_us - order.requested_us) * 1000;
    }
    const std::vector<int32_t> sessions = ClientSessions();
    if (!sessions.empty() && state.Now() >= deadline_) {
      LogLine("the drain has timed out; terminating " + std::to_string(sessions.size()) +
              " sessions");
      TerminateSessions(sessions);
      deadline_ = state.Now() + kTerminateAgain;
    }
    return sessions.size();
  }

  static constexpr TimeNs kTerminateAgain = 5000 * failover::kMs;
  static constexpr TimeNs kSaveAgain = 2000 * failover::kMs;

  StepProposer proposer_;
  std::optional<bool> drained_;
  TimeNs save_at_ = failover::kNever;
  failover::RequestId timed_;
  TimeNs deadline_ = 0;
};

// The switchover is committed, and restarts this server.
bool HandsOverHere(const NodeState& state, const Order& order) {
  const failover::FailoverRequest* request = state.cluster.FindRequest(order.id);
  return order.node == state.self && request != nullptr && request->epoch &&
         OwnReport(state).pg == failover::PgState::kPrimary;
}

Outcome DrainOutcome(const NodeState& state, const Order& asked) {
  const std::string name = state.cluster.NameOf(asked.node);
  const std::optional<Order> order = FindOrder(state.cluster, Order::Kind::kDrain, asked.node);
  const failover::FailoverRequest* request = state.cluster.FindRequest(asked.id);
  if (!order) {
    return Status::Error("55000", "the drain of node \"" + name + "\" was called off")
        .WithDetail(request != nullptr && !request->detail.empty()
                        ? "The switchover failed: " + request->detail
                        : "It was undrained.");
  }
  if (HandsOverHere(state, asked)) {
    return name + " hands over to " + state.cluster.NameOf(request->verb.target) +
           " and restarts as a drained standby";
  }
  const bool leads = state.cluster.recruiting() || !state.cluster.appointment().settled ||
                     state.cluster.appointment().node == asked.node;
  if (!leads && (SessionsLeft(state, *order) == 0 || IsDown(state, asked.node))) {
    return name + " is drained";
  }
  return std::nullopt;
}

Result<CommandPlan> PlanDrain(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> member = state.NamedMember(call, "node");
  if (!member.ok()) {
    return member.status();
  }
  const int64_t timeout_ms = call.Integer("timeout").value_or(0);
  if (timeout_ms > kMaxDrainMs) {
    return Status::Error("22023", "the timeout of a drain is at most one hour");
  }
  const std::string& name = member.value()->info.name;
  const Order order = NewOrder(Order::Kind::kDrain, member.value()->id, call, state);
  CommandPlan plan{StoreOrder(order)};
  plan.change = {.object = name,
                 .old_value = IsDrained(state.cluster, order.node) ? "drained" : "in service",
                 .new_value = "drained"};
  if (state.cluster.appointment().node == order.node) {
    const Result<NodeId> next = CheckSwitchover(InputsOf(state), NodeId());
    if (!next.ok()) {
      return Status::Error("RX100", "node \"" + name + "\" is the primary and cannot hand over")
          .WithDetail(next.status().detail())
          .WithHint("system.promotability shows why each node cannot take over.");
    }
    plan.summary = "would switch over from " + name + " to " + state.cluster.NameOf(next.value()) +
                   ", which ends its sessions, and then refuse clients on " + name;
  } else {
    plan.summary = "would refuse new clients on " + name + " and end its sessions after " +
                   std::to_string(timeout_ms) + " ms";
  }
  const failover::PeerView* peer = state.FindPeer(order.node);
  if (peer == nullptr || peer->Age(state.Now()) > state.cluster.settings().dead_voter_timeout) {
    plan.completion = [name](const NodeState&) {
      return Outcome(name + " does not answer; it is drained when it comes back");
    };
    return plan;
  }
  plan.completion = [order](const NodeState& now) { return DrainOutcome(now, order); };
  plan.ends_session = [order](const NodeState& now) { return HandsOverHere(now, order); };
  return plan;
}

// A stop usually follows. The session raises the second line of the result as a warning.
Result<CommandPlan> DrainNode(const FunctionCall& call, const NodeState& state) {
  Result<CommandPlan> plan = PlanDrain(call, state);
  const std::string warning =
      plan.ok() ? StopWarning(InputsOf(state), state.NamedMember(call, "node").value()->id) : "";
  if (!warning.empty()) {
    plan.value().summary += "\n" + warning;
    plan.value().completion = [drained = plan.value().completion, warning](const NodeState& now) {
      const Outcome outcome = drained(now);
      return outcome && outcome->ok() ? Outcome(outcome->value() + "\n" + warning) : outcome;
    };
  }
  return plan;
}

Result<CommandPlan> UndrainNode(const FunctionCall& call, const NodeState& state) {
  const Result<const failover::Member*> member = state.NamedMember(call, "node");
  if (!member.ok()) {
    return member.status();
  }
  const NodeId node = member.value()->id;
  const std::string& name = member.value()->info.name;
  // Unconditional: this node may not have applied the drain yet.
  CommandPlan plan{failover::PutRecord{failover::kDrainSpace, NodeKey(node), "", {}, {}}};
  plan.summary = "would put " + name + " back in service";
  plan.change = {.object = name,
                 .old_value = IsDrained(state.cluster, node) ? "drained" : "in service",
                 .new_value = "in service"};
  // A switchover to the node may be the caller's next command.
  plan.completion = [node, name, until = state.Now() + kRejoinPatience](const NodeState& now) {
    const failover::ClusterState& cluster = now.cluster;
    const failover::Member* still = cluster.FindMember(node);
    const bool rejoins = still != nullptr && IsVotingStandby(cluster, *still) &&
                         now.IsWorkingCopy(node) && !MaySucceedPrimary(cluster, node) &&
                         !IsReserveOf(cluster, cluster.rule().primary, node) && now.Now() < until;
    return now.Gossip(node, kDrainTopic).empty() && !rejoins ? Outcome(name + " is in service")
                                                             : std::nullopt;
  };
  return plan;
}

void DrainRows(const FunctionCall& /*call*/, const NodeState& state, shared::RowWriter& rows) {
  for (const auto& [id, member] : state.cluster.members()) {
    const std::optional<Order> order = FindOrder(state.cluster, Order::Kind::kDrain, id);
    if (!order) {
      continue;
    }
    const std::optional<int> sessions = SessionsLeft(state, *order);
    rows.Text(member.info.name);
    if (state.FreshReport(id) == nullptr) {
      rows.Text("offline");
    } else if (state.cluster.appointment().node == id) {
      rows.Text("switchover");
    } else {
      rows.Text(sessions == 0 ? "drained" : "draining");
    }
    if (sessions) {
      rows.Number(*sessions);
    } else {
      rows.Null();
    }
    rows.Text(order->requested_by);
    rows.Time(order->requested_us);
    rows.Time(order->due_us);
    rows.EndRow();
  }
}

const RegisteredTask<DrainTask> kDrainTask;
const RegisteredCommand kDrainNode("drain_node", DrainNode);
const RegisteredCommand kUndrainNode("undrain_node", UndrainNode);
const RegisteredView kDrainsView("drains", DrainRows);

}  // namespace
}  // namespace pgquorum::consensus
