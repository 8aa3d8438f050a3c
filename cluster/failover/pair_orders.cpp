#include "cluster/failover/pair_orders.h"

#include <algorithm>

#include "cluster/failover/bug.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/topology.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

Status RefuseRoleChange(const std::string& why) {
  return Status::Error("RX100", "the clusters keep their roles: " + why)
      .WithHint("system.dr_status shows both clusters.");
}

Status CheckRole(const ClusterState& cluster, PairRole needed) {
  if (!cluster.paired() || cluster.pair().role == needed) {
    return CheckPaired(cluster);
  }
  return Status::Error("55000", "cluster " + cluster.name() + " is " +
                                    ToString(cluster.pair().role) + ", not " + ToString(needed))
      .WithHint("system.dr_status shows both clusters.");
}

std::string WhyNotTakeOver(const CoordinatorInputs& in, const PartnerStatus& partner) {
  const ClusterState& cluster = in.cluster;
  const NodeReport* primary = RecentReport(in.peers, partner.primary, in.now);
  if (!partner.obstacle.empty()) {
    return partner.obstacle;
  }
  if (primary == nullptr || cluster.recruiting() || primary->boot != cluster.appointment().boot) {
    return "cluster " + cluster.name() + " follows no settled primary";
  }
  std::vector<NodeId> ready = HoldersOf(in, Position());
  std::erase_if(ready, [&](NodeId node) {
    const NodeReport& report = *AnyReport(in, node);
    return !Healthy(report) || Obstructed(report) || !ReceivesWal(cluster, report) ||
           report.readiness.replay_paused ||
           report.replay_lsn + cluster.settings().max_switchover_lag < primary->history.end;
  });
  if (ready.size() < PromotionQuorum(cluster)) {
    return "cluster " + cluster.name() + " needs " + std::to_string(PromotionQuorum(cluster)) +
           " healthy voters within max_switchover_lag, and has " + std::to_string(ready.size());
  }
  const auto may_lead = [&](NodeId node) {
    return Coordinator::WhyNotTarget(cluster, node).empty();
  };
  return std::ranges::any_of(ready, may_lead) ? ""
                                              : Coordinator::WhyNotTarget(cluster, ready.front());
}

// The most advanced nodes become the holders.
Status ChooseHolders(const CoordinatorInputs& in, ChangePair& promotion) {
  const std::vector<NodeId> answering = HoldersOf(in, Position());
  if (answering.empty() || !in.cluster.appointment().boot) {
    return RefuseRoleChange("no voter that answers has a complete copy");
  }
  Position best;
  for (NodeId node : answering) {
    best = std::max(best, ReceivedPosition(in.cluster, *AnyReport(in, node)));
  }
  promotion.holders = HoldersOf(in, best);
  promotion.received = best.timeline;
  return Status::Ok();
}

}  // namespace

Status CheckPaired(const ClusterState& cluster) {
  return cluster.paired()
             ? Status::Ok()
             : Status::Error("55000", "this cluster is in no pair")
                   .WithHint("pgquorum dr token and pgquorum dr init set up a standby cluster.");
}

ChangePair UnchangedPair(const CoordinatorInputs& in) {
  return {in.cluster.pair(), in.cluster.highest_epoch(), in.wall_us, in.wall_us};
}

Position ReceivedPosition(const ClusterState& cluster, const NodeReport& report) {
  // A stream follows its server onto a new timeline before the Raft log does.
  const auto counts = [&](Timeline timeline) {
    return cluster.IsAssigned(timeline) ||
           (timeline > cluster.appointment().timeline &&
            OwnsTimeline(cluster.pair().site == 0 ? 1 : 0, timeline));
  };
  const History& history = report.history;
  const Position replayed = counts(history.timeline) ? Position{history.timeline, history.end}
                                                     : cluster.Effective(history);
  const Position received{report.receive_timeline, report.receive_lsn};
  return counts(received.timeline) ? std::max(replayed, received) : replayed;
}

std::vector<NodeId> HoldersOf(const CoordinatorInputs& in, Position position) {
  std::vector<NodeId> holders;
  for (const auto& [id, member] : in.cluster.members()) {
    const NodeReport* report = FreshReport(in, id);
    if (member.info.voting && member.state == MemberState::kActive && !IsFenced(in.cluster, id) &&
        report != nullptr && report->pg == PgState::kStandby && report->whole &&
        ReceivedPosition(in.cluster, *report) >= position) {
      holders.push_back(id);
    }
  }
  return holders;
}

std::size_t PromotionQuorum(const ClusterState& cluster) {
  return std::max<std::size_t>(cluster.DataMembers() / 2, cluster.MinAcks()) + 1;
}

bool PartnerIsActive(const CoordinatorInputs& in) {
  const PairState& own = in.cluster.pair();
  return std::ranges::any_of(in.peers, [&](const auto& peer) {
    const PartnerStatus* status = peer.second.partner.get();
    return status != nullptr && RecentReport(in.peers, peer.first, in.now) != nullptr &&
           (status->report.gate_open || (own.switching && status->leader_term != 0));
  });
}

std::string WhyNotSwitchClusters(const CoordinatorInputs& in) {
  const ClusterState& cluster = in.cluster;
  const PairState& own = cluster.pair();
  const PartnerStatus* partner = PartnerLeader(in.peers, in.now);
  if (partner == nullptr) {
    return "cluster " + cluster.partner().name + " does not answer";
  }
  const PairState& theirs = partner->pair;
  if (theirs.term != own.term ||
      std::set{own.role, theirs.role} != std::set{PairRole::kPrimary, PairRole::kStandby}) {
    return "cluster " + cluster.name() + " is " + ToString(own.role) + " in term " +
           std::to_string(own.term) + ", and cluster " + cluster.partner().name + " " +
           ToString(theirs.role) + " in term " + std::to_string(theirs.term);
  }
  if (own.role == PairRole::kStandby) {
    return WhyNotTakeOver(in, *partner);
  }
  const bool calm =
      !cluster.recruiting() && cluster.appointment().settled && cluster.PendingRequest() == nullptr;
  return calm ? "" : "cluster " + cluster.name() + " is changing its primary";
}

Result<ChangePair> PlanClusterSwitchover(const CoordinatorInputs& in) {
  if (Status paired = CheckPaired(in.cluster); !paired.ok()) {
    return paired;
  }
  ChangePair change = UnchangedPair(in);
  const std::string why_not =
      change.next.switching ? "a switchover is under way" : WhyNotSwitchClusters(in);
  if (!why_not.empty()) {
    return RefuseRoleChange(why_not);
  }
  change.next.attempt =
      std::max(change.next.attempt, PartnerLeader(in.peers, in.now)->pair.attempt) + 1;
  change.next.switching = true;
  change.next.failure.clear();
  return change;
}

Result<ChangePair> PlanForcedPromotion(const CoordinatorInputs& in) {
  const ClusterState& cluster = in.cluster;
  if (cluster.IsPrimaryCluster()) {
    return CheckRole(cluster, PairRole::kStandby);
  }
  if (PartnerIsActive(in) && !PGQUORUM_FAILOVER_BUG(kForceBesideWriter)) {
    return RefuseRoleChange("cluster " + cluster.partner().name +
                            " answers, and takes writes or is switching over");
  }
  ChangePair change = UnchangedPair(in);
  PairState& next = change.next;
  for (const auto& [id, view] : in.peers) {
    next.term = std::max(next.term, view.partner ? view.partner->pair.term : 0);
  }
  ++next.term;
  next.role = PairRole::kPrimary;
  next.forced = next.confirmed = true;
  next.switching = false;
  next.position = Position();
  if (const TimeNs silence = PartnerSilence(in.peers, in.now); silence != kNever) {
    change.outage_began_us -= silence / 1000;
  }
  const Status chosen =
      IsPartnerNode(cluster.rule().primary) ? ChooseHolders(in, change) : Status::Ok();
  return chosen.ok() ? Result<ChangePair>(change) : chosen;
}

Result<ChangePair> PlanReinstatement(const CoordinatorInputs& in) {
  if (Status deposed = CheckRole(in.cluster, PairRole::kDeposed); !deposed.ok()) {
    return deposed;
  }
  const PartnerStatus* partner = PartnerLeader(in.peers, in.now);
  if (partner == nullptr || RecentReport(in.peers, partner->primary, in.now) == nullptr) {
    return RefuseRoleChange("no primary of cluster " + in.cluster.partner().name + " answers");
  }
  ChangePair change = UnchangedPair(in);
  change.next.role = PairRole::kStandby;
  return change;
}

Result<ChangePair> PlanResumption(const CoordinatorInputs& in) {
  if (Status primary = CheckRole(in.cluster, PairRole::kPrimary); !primary.ok()) {
    return primary;
  }
  if (WhyNoWriter(in).empty()) {
    return Status::Error("55000", "this cluster does not wait for its standby cluster");
  }
  ChangePair change = UnchangedPair(in);
  change.next.confirmed = true;
  return change;
}

}  // namespace pgquorum::failover
