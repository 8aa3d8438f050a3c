// Verbs of the administrator: planned switchover and forced failover.
#include <algorithm>

#include "cluster/failover/bug.h"
#include "cluster/failover/coordinator.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/failover_lag.h"
#include "cluster/failover/fence_records.h"
#include "cluster/failover/login_evidence.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/virtual_ip_state.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

// In times switchover_timeout. Replay and the checkpoint may take long; nothing is closed
// meanwhile.
constexpr int64_t kCheckpointPatience = 12;
constexpr int64_t kLoginPatience = 3;

// Empty if `reached` is within max_switchover_lag of the primary, which must have reported.
std::string WhyLags(const CoordinatorInputs& in, NodeId node, Lsn reached) {
  const Lsn end = AnyReport(in, in.cluster.rule().primary)->history.end;
  const uint64_t limit = in.cluster.settings().max_switchover_lag;
  return end.value() <= reached.value() + limit
             ? ""
             : "node " + in.cluster.NameOf(node) + " lags by " +
                   std::to_string(end.value() - reached.value()) + " bytes, more than " +
                   std::to_string(limit);
}

Lsn Replayed(const NodeReport& report) {
  return PGQUORUM_FAILOVER_BUG(kReceivedIsReplayed) ? report.receive_lsn : report.replay_lsn;
}

std::string Positions(const NodeReport* primary, const NodeReport& target) {
  return primary == nullptr
             ? ""
             : " (written " + ToString(primary->history.end) + ", received " +
                   ToString(target.receive_lsn) + ", replayed " + ToString(target.replay_lsn) + ")";
}

bool OthersAreAMajority(const CoordinatorInputs& in, NodeId node) {
  int surplus = 0;
  for (const auto& [id, member] : in.cluster.members()) {
    if (member.info.voting && member.state == MemberState::kActive) {
      surplus += id != node && FreshReport(in, id) != nullptr ? 1 : -1;
    }
  }
  return surplus > 0;
}

}  // namespace

void Coordinator::HandleRequest(const In& in, Out& out) {
  const FailoverRequest* request = in.cluster.PendingRequest();
  if (request == nullptr || request == in.cluster.PendingHandover()) {
    request_seen_ = RequestId();
    return;
  }
  if (request->verb.id != request_seen_) {
    request_seen_ = request->verb.id;
    approach_ = Approach();
    drain_since_ = 0;
    gate_closed_since_ = 0;
  }
  if (request->epoch) {
    return;  // the appointment that follows ends it
  }
  if (std::string why_not = WhyNotTarget(in.cluster, request->verb.target); !why_not.empty()) {
    Propose(in, out, FinishRequest{request->verb.id, RequestOutcome::kRefused, std::move(why_not)});
    return;
  }
  if (request->verb.kind == RequestKind::kSwitchover) {
    Switchover(in, *request, out);
    return;
  }
  Revoke revoke;
  revoke.current = in.cluster.highest_epoch();
  revoke.reason = Reason::kForced;
  revoke.request = request->verb.id;
  revoke.outage_began_us = in.wall_us;
  revoke.now_us = in.wall_us;
  revoke.accept_loss = request->verb.accept_loss;
  Propose(in, out, revoke);
}

// All that can be waited for is waited for here, while the primary still takes writes.
void Coordinator::BeginSwitchover(const In& in, const FailoverRequest& request, Out& out) {
  NodeId target = request.verb.target ? request.verb.target : ChooseTarget(in);
  target = target ? target : ChooseTarget(in, /*may_lag=*/true);
  std::string why_not = WhyNotSwitchover(in, target, /*may_lag=*/true);
  if (why_not.empty()) {
    why_not = WhyLags(in, target, AnyReport(in, target)->receive_lsn);
  }
  if (why_not.empty()) {
    why_not = AwaitTarget(in, *AnyReport(in, target), out);
  }
  if (!why_not.empty()) {
    Propose(in, out, FinishRequest{request.verb.id, RequestOutcome::kRefused, why_not});
  } else if (out.waiting_for.empty()) {
    Propose(in, out, BeginDrain{request.verb.id, in.cluster.appointment().epoch, target});
  }
}

// Sets out.waiting_for while the target is not ready. Returns why it is given up, if it is.
std::string Coordinator::AwaitTarget(const In& in, const NodeReport& target, Out& out) {
  const Settings& settings = in.cluster.settings();
  const Lsn replayed = Replayed(target);
  if (approach_.began_at == 0) {
    approach_ = {in.now, AnyReport(in, in.cluster.rule().primary)->history.end, replayed, in.now};
  } else if (replayed > approach_.replayed) {
    approach_.replayed = replayed;
    approach_.replayed_at = in.now;
  }
  const auto waits = [&](TimeNs until, const char* what) {
    WakeAt(out, in.now, until);
    out.waiting_for = in.now < until ? what : "";
    return in.now < until;
  };
  if (const std::string lags = WhyLags(in, target.node, replayed); !lags.empty()) {
    const TimeNs until =
        std::min(approach_.replayed_at + settings.switchover_timeout,
                 approach_.began_at + kCheckpointPatience * settings.switchover_timeout);
    return waits(until, "the target to replay its WAL") ? "" : lags + ", in replay";
  }
  if (!LoginProven(in, target.node, LoginNeed::kStandbys)) {
    const TimeNs until = approach_.began_at + kLoginPatience * settings.switchover_timeout;
    return waits(until, "other members to log in to the target")
               ? ""
               : "too few members could log in to node " + in.cluster.NameOf(target.node);
  }
  // Less than the limit is no reason to refuse: a query that holds it back is cancelled later.
  if (replayed < approach_.goal) {
    waits(approach_.began_at + settings.switchover_tail_timeout, "the target to replay its WAL");
  }
  return "";
}

void Coordinator::Switchover(const In& in, const FailoverRequest& request, Out& out) {
  const ClusterState& cluster = in.cluster;
  const Appointment& app = cluster.appointment();
  RequestId id = request.verb.id;
  // Raft takes no proposal during a transfer. One to a node that does not take the lead is
  // therefore not repeated at every step, or the request could never be ended.
  const bool leads = !cluster.recruiting() && cluster.rule().primary == self_;
  const NodeId next_leader = leads ? request.verb.target : NodeId();
  if (!request.draining) {
    const bool first_look = approach_.began_at == 0;
    BeginSwitchover(in, request, out);
    if ((first_look && approach_.began_at != 0) || PGQUORUM_FAILOVER_BUG(kTransferRepeated)) {
      out.hand_over = next_leader;
    }
    return;
  }
  if (drain_since_ == 0) {
    drain_since_ = in.now;
    out.hand_over = next_leader;
  }
  const NodeReport* primary = FreshReport(in, app.node);
  const NodeReport* target = FreshReport(in, request.verb.target);
  bool closed = primary != nullptr && !primary->gate_open;
  if (closed && gate_closed_since_ == 0) {
    gate_closed_since_ = in.now;
  }
  bool drained = primary != nullptr && primary->boot == app.boot && primary->drained == id;
  if (drained && target != nullptr && Streams(in, *target) &&
      target->receive_lsn >= primary->drained_lsn &&
      WhyLags(in, target->node, Replayed(*target)).empty()) {
    Revoke revoke;
    revoke.current = cluster.highest_epoch();
    revoke.reason = Reason::kSwitchover;
    revoke.request = id;
    revoke.outage_began_us = in.wall_us - (in.now - gate_closed_since_) / 1000;
    revoke.now_us = in.wall_us;
    Propose(in, out, revoke);
    return;
  }
  TimeNs timeout = cluster.settings().switchover_timeout;
  TimeNs ends = drain_since_ + kCheckpointPatience * timeout;
  if (gate_closed_since_ != 0) {
    ends = std::min(ends, gate_closed_since_ + timeout);
  }
  WakeAt(out, in.now, ends);
  out.waiting_for = drained ? "the target to receive and replay the last WAL"
                    : TargetKeepsUp(cluster, in.peers, request) ? "the primary to drain"
                                                                : "the target to replay its WAL";
  std::string failure;
  if (target == nullptr || !Streams(in, *target)) {
    failure = "the target " + cluster.NameOf(request.verb.target) + " stopped streaming";
  } else if (in.now >= ends) {
    failure = "timed out waiting for " + out.waiting_for + Positions(primary, *target);
  }
  if (!failure.empty()) {
    Propose(in, out, FinishRequest{id, RequestOutcome::kFailed, failure});
  }
}

std::string Coordinator::WhyNotTarget(const ClusterState& cluster, NodeId target) {
  if (!target) {
    return "";
  }
  const std::string barred = WhyBarred(cluster, target);
  const std::string excluded = barred.empty() ? WhyExcluded(cluster, target) : barred;
  return excluded.empty()
             ? ""
             : "node " + cluster.NameOf(target) + " cannot be the primary: " + excluded;
}

std::string Coordinator::WhyNotSwitchover(const In& in, NodeId target, bool may_lag) {
  const ClusterState& cluster = in.cluster;
  if (!cluster.IsPrimaryCluster()) {
    return kNotPrimaryCluster;
  }
  const NodeReport* primary = FreshReport(in, cluster.rule().primary);
  // A switchover restarts the primary, and a fault in its configuration can keep it from starting.
  if (primary != nullptr && Obstructed(*primary) && !PGQUORUM_FAILOVER_BUG(kNeededPrimaryStopped) &&
      !(OthersAreAMajority(in, primary->node) && EnoughAnswer(in, /*without_primary=*/true))) {
    return "the others cannot do without node " + cluster.NameOf(primary->node) +
           ", which may not start again: " + primary->readiness.obstacle;
  }
  if (!target) {
    return "no standby is fit to become the primary";
  }
  std::string name = "node " + cluster.NameOf(target);
  const NodeReport* report = FreshReport(in, target);
  if (cluster.recruiting() || !cluster.appointment().settled || primary == nullptr ||
      primary->boot != cluster.appointment().boot || primary->pg != PgState::kPrimary) {
    return "there is no settled primary to switch over from";
  }
  if (std::string why_not = WhyNotTarget(cluster, target); !why_not.empty()) {
    return why_not;
  }
  if (cluster.FindMember(target)->state == MemberState::kLeaving) {
    return name + " is leaving the cluster";
  }
  if (report == nullptr) {
    return name + kDoesNotAnswer;
  }
  if (!Healthy(*report)) {
    return name + " is not healthy";
  }
  if (const std::string obstacle = ObstacleOf(in, *report); !obstacle.empty()) {
    return name + " cannot be the primary: " + obstacle;
  }
  if (const std::string problem = VirtualIpProblem(cluster, *report);
      !problem.empty() && VirtualIpProblem(cluster, *primary).empty()) {
    return name + " could not take the virtual IP address: " + problem;
  }
  if (report->readiness.replay_paused) {
    return name + " has paused replay";
  }
  if (!Streams(in, *report)) {
    return name + " does not stream from the primary";
  }
  // Last, because each of the above makes a node leave the voters.
  if (!MaySucceedPrimary(cluster, target)) {
    return name + " is not a voter";
  }
  if (std::string lags = WhyLags(in, target, Replayed(*report)); !may_lag && !lags.empty()) {
    return lags;
  }
  if (!EnoughAnswer(in, /*without_primary=*/false)) {
    return "too few voters answer";
  }
  return "";
}

NodeId Coordinator::ChooseTarget(const In& in, bool may_lag) {
  NodeId best;
  auto rank = [&in](NodeId node) {
    return std::make_tuple(~RegionRank(in.cluster, in.cluster.rule().primary, node),
                           in.cluster.FindMember(node)->info.priority,
                           Replayed(*AnyReport(in, node)));
  };
  for (const auto& [voter, member] : in.cluster.members()) {
    if (voter == in.cluster.rule().primary || !WhyNotSwitchover(in, voter, may_lag).empty() ||
        member.info.priority == 0) {
      continue;
    }
    if (!best || rank(voter) > rank(best)) {
      best = voter;
    }
  }
  return best;
}

}  // namespace pgquorum::failover
