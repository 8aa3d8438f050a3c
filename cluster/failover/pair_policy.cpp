#include "cluster/failover/pair_policy.h"

#include <algorithm>

#include "cluster/failover/bug.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/pair_orders.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

using NextEntry = std::optional<Command>;

ChangePair EndAttempt(const CoordinatorInputs& in, const std::string& failure) {
  ChangePair change = UnchangedPair(in);
  change.next.switching = false;
  change.next.failure = failure.substr(0, kMaxTextLength);
  return change;
}

ChangePair EnterTerm(const CoordinatorInputs& in, PairRole role, const PairState& theirs) {
  ChangePair change = UnchangedPair(in);
  change.next.role = role;
  change.next.term = theirs.term;
  change.next.forced = theirs.forced;
  change.next.switching = change.next.confirmed = false;
  change.next.position = Position();
  return change;
}

// A later primary, by any answer that this node has had: terms never fall.
const PairState* FindSuccessor(const CoordinatorInputs& in) {
  const PairState& own = in.cluster.pair();
  for (const auto& [id, view] : in.peers) {
    const PairState* theirs = view.partner ? &view.partner->pair : nullptr;
    if (theirs != nullptr && theirs->role == PairRole::kPrimary &&
        std::pair(theirs->term, theirs->site) > std::pair(own.term, own.site)) {
      return theirs;
    }
  }
  return nullptr;
}

Command GiveWay(const CoordinatorInputs& in, const PairState& successor) {
  if (!in.cluster.recruiting()) {
    return Revoke{in.cluster.highest_epoch(), Reason::kStepDown, RequestId(), in.wall_us,
                  in.wall_us};
  }
  const bool follows = PGQUORUM_FAILOVER_BUG(kDeposedFollows);
  return EnterTerm(in, follows ? PairRole::kStandby : PairRole::kDeposed, successor);
}

// From the node that has applied most, leader or not: a new leader may be one of the new nodes.
NextEntry UpdatePartner(const CoordinatorInputs& in) {
  const PartnerStatus* newest = nullptr;
  for (const auto& [id, view] : in.peers) {
    if (view.partner && view.Age(in.now) <= kPartnerTimeout + view.grace &&
        (newest == nullptr || view.report->applied_index > newest->report.applied_index)) {
      newest = view.partner.get();
    }
  }
  if (newest == nullptr || !newest->cluster || *newest->cluster == in.cluster.partner() ||
      newest->cluster->cluster_id != in.cluster.partner().cluster_id) {
    return std::nullopt;
  }
  return SetPartner{*newest->cluster, "", in.wall_us};
}

// Between a primary and a standby cluster: takes over the other's term, and the beginning and the
// end of its attempt.
NextEntry Agree(const CoordinatorInputs& in, const PairState& theirs) {
  const PairState& own = in.cluster.pair();
  if (theirs.term > own.term) {
    return EnterTerm(in, own.role, theirs);
  }
  if (theirs.term == own.term && theirs.attempt > own.attempt) {
    ChangePair change =
        EndAttempt(in, theirs.switching ? WhyNotSwitchClusters(in) : theirs.failure);
    change.next.attempt = theirs.attempt;
    change.next.switching = theirs.switching && change.next.failure.empty();
    return change;
  }
  if (own.switching && !theirs.switching && theirs.attempt == own.attempt) {
    return EndAttempt(in, theirs.failure);
  }
  return std::nullopt;
}

// Only the partner's committed answer to this term ends a demotion.
NextEntry AwaitAnswer(const CoordinatorInputs& in, const PartnerStatus* partner) {
  const PairState& own = in.cluster.pair();
  if (partner == nullptr && PGQUORUM_FAILOVER_BUG(kUndoOnTimeout)) {
    return EnterTerm(in, PairRole::kPrimary, own);
  }
  if (partner == nullptr || partner->pair.term < own.term) {
    return std::nullopt;
  }
  const PairState& theirs = partner->pair;
  if (theirs.role == PairRole::kPrimary) {
    const bool accepted = theirs.term == own.term && !theirs.forced;
    return accepted ? EnterTerm(in, PairRole::kStandby, theirs) : GiveWay(in, theirs);
  }
  if (theirs.role != PairRole::kStandby) {
    return std::nullopt;
  }
  ChangePair undo = EnterTerm(in, PairRole::kPrimary, theirs);
  undo.next.failure = theirs.failure;
  return undo;
}

NextEntry Follow(const CoordinatorInputs& in, const NodeReport& source) {
  const Appointment& present = in.cluster.appointment();
  if (!in.cluster.recruiting() && present.node == source.node && present.boot == source.boot &&
      present.timeline == source.history.timeline) {
    return std::nullopt;
  }
  FollowPartner follow{in.cluster.pair().version, source.node, source.boot, {}, in.wall_us};
  for (const TimelineSwitch& ancestor : source.history.ancestors) {
    follow.timelines.push_back(ancestor.timeline);
  }
  follow.timelines.push_back(source.history.timeline);
  return follow;
}

// Streams the last WAL of a demoted cluster from one of its recruits.
NextEntry FollowRecruit(const CoordinatorInputs& in, Position needed) {
  const NodeReport* source = nullptr;
  for (const auto& [id, node] : in.cluster.partner().nodes) {
    const NodeReport* report = RecentReport(in.peers, id, in.now);
    if (report != nullptr && report->pledge_position >= needed &&
        report->history.timeline == needed.timeline &&
        (source == nullptr || id == in.cluster.appointment().node)) {
      source = report;
    }
  }
  return source != nullptr ? Follow(in, *source) : std::nullopt;
}

// Nobody can have promoted the partner unnoticed, other than beside a cluster that still worked.
bool IsStillPrimary(const CoordinatorInputs& in) {
  const ClusterState& cluster = in.cluster;
  const PartnerStatus* partner = PartnerLeader(in.peers, in.now, kPairMemory);
  if (cluster.pair().term == 0 || cluster.pair().confirmed ||
      PGQUORUM_FAILOVER_BUG(kResumeUnasked) ||
      (partner != nullptr && partner->pair.role != PairRole::kPrimary)) {
    return true;
  }
  const bool rebuilt = cluster.highest_epoch().generation != cluster.appointment().epoch.generation;
  return !rebuilt && std::ranges::any_of(cluster.members(), [&](const auto& member) {
    const NodeReport* report = FreshReport(in, member.first);
    return report != nullptr && report->saw_writer;
  });
}

}  // namespace

std::string WhyNoWriter(const CoordinatorInputs& in) {
  const ClusterState& cluster = in.cluster;
  if (!cluster.paired() ||
      (cluster.pair().role == PairRole::kDemoted && PGQUORUM_FAILOVER_BUG(kDemotedAppoints))) {
    return "";
  }
  const std::string other = "cluster " + cluster.partner().name;
  if (cluster.pair().role == PairRole::kStandby) {
    return "it follows " + other;
  }
  if (cluster.pair().role == PairRole::kDemoted ||
      (cluster.PendingHandover() != nullptr && cluster.recruiting())) {
    return "it waits for " + other + " to take over";
  }
  if (!cluster.IsPrimaryCluster() || FindSuccessor(in) != nullptr) {
    return other +
           " was promoted, and may lack this one's last commits; copy what you need before "
           "pgquorum dr reinstate discards them";
  }
  const NodeReport* primary = FreshReport(in, cluster.rule().primary);
  if ((cluster.recruiting() || (primary != nullptr && primary->wants_resume)) &&
      !IsStillPrimary(in)) {
    return other +
           " does not answer, and may have been promoted; if it was not, run pgquorum dr resume "
           "--confirm";
  }
  return "";
}

NextEntry PairPolicy::Step(const In& in, Out& out) {
  const NodeReport* writer = RecentReport(in.peers, in.cluster.appointment().node, in.now);
  if (writer_seen_us_ == 0 || (writer != nullptr && writer->gate_open)) {
    writer_seen_us_ = in.wall_us;
  }
  const PartnerStatus* partner = PartnerLeader(in.peers, in.now);
  NextEntry next;
  switch (in.cluster.pair().role) {
    case PairRole::kPrimary:
      next = FindSuccessor(in) != nullptr ? GiveWay(in, *FindSuccessor(in))
                                          : HandOver(in, partner, out);
      break;
    case PairRole::kDemoted:
      next = AwaitAnswer(in, partner);
      break;
    case PairRole::kStandby:
      next = StandBy(in, partner, out);
      break;
    case PairRole::kDeposed:
      break;
  }
  return next ? next : UpdatePartner(in);
}

NextEntry PairPolicy::Await(const In& in, Phase phase, const std::string& what, Out& out) {
  const std::pair present(in.cluster.pair().attempt, phase);
  if (std::exchange(phase_, present) != present) {
    phase_since_ = in.now;
  }
  // Nothing is closed during the checkpoint, and recruiting may need the old primary's restart.
  const int64_t times = phase == Phase::kCheckpoint ? 12 : phase == Phase::kRecruiting ? 4 : 1;
  const TimeNs ends = phase_since_ + times * in.cluster.settings().switchover_timeout;
  WakeAt(out, in.now, ends);
  out.waiting_for = what;
  return in.now >= ends ? NextEntry(EndAttempt(in, "timed out waiting for " + what)) : std::nullopt;
}

NextEntry PairPolicy::HandOver(const In& in, const PartnerStatus* partner, Out& out) {
  const PairState& own = in.cluster.pair();
  const bool stands_by = partner != nullptr && partner->pair.role == PairRole::kStandby;
  if (NextEntry agreed = stands_by ? Agree(in, partner->pair) : std::nullopt;
      agreed || !own.switching) {
    return agreed;
  }
  if (const FailoverRequest* request = in.cluster.PendingHandover()) {
    return in.cluster.recruiting() ? Demote(in, out) : Drain(in, *request, out);
  }
  if (const FailoverRequest* ended = in.cluster.FindRequest(HandoverId(own))) {
    return EndAttempt(in, ended->detail);
  }
  if (!stands_by || partner->pair.term != own.term || partner->pair.attempt != own.attempt) {
    return Await(in, Phase::kAgreeing, "the standby cluster to agree", out);
  }
  if (const std::string why_not = WhyNotSwitchClusters(in); !why_not.empty()) {
    return EndAttempt(in, why_not);
  }
  return BeginHandover{own.version, in.wall_us};
}

NextEntry PairPolicy::Drain(const In& in, const FailoverRequest& request, Out& out) {
  const Appointment& appointment = in.cluster.appointment();
  const NodeReport* primary = FreshReport(in, appointment.node);
  if (primary == nullptr || primary->gate_open) {
    return Await(in, Phase::kCheckpoint, "the primary's checkpoint", out);
  }
  const bool drained = primary->boot == appointment.boot && primary->drained == request.verb.id;
  const auto has_all = [&](const auto& node) {
    const NodeReport* report = RecentReport(in.peers, node.first, in.now);
    return report != nullptr && Streams(in, *report) && report->receive_lsn >= primary->drained_lsn;
  };
  if (drained && std::ranges::any_of(in.cluster.partner().nodes, has_all)) {
    return Revoke{appointment.epoch, Reason::kSwitchover, request.verb.id, writer_seen_us_,
                  in.wall_us};
  }
  return Await(in, Phase::kDraining,
               drained ? "the standby cluster to receive the last WAL" : "the primary to drain",
               out);
}

// Only a full recruit proves that nothing was acknowledged after the drain.
NextEntry PairPolicy::Demote(const In& in, Out& out) {
  const ClusterState& cluster = in.cluster;
  if (!cluster.appointment().settled || cluster.recruiting()->accept_loss) {
    return EndAttempt(in, "the primary restarted");
  }
  ChangePair offer = UnchangedPair(in);
  std::set<NodeId> pledged;
  for (const auto& [id, member] : cluster.members()) {
    const NodeReport* report = AnyReport(in, id);
    if (report != nullptr && report->pledge_epoch == cluster.highest_epoch() &&
        report->pledge_position) {
      pledged.insert(id);
      offer.next.position = std::max(offer.next.position, *report->pledge_position);
    }
  }
  const Rule& rule = cluster.rule();
  const bool complete = rule.async ? pledged.contains(rule.primary) : rule.Recruited(pledged);
  if (PGQUORUM_FAILOVER_BUG(kDemoteWithoutRecruit) ? pledged.empty() : !complete) {
    return Await(in, Phase::kRecruiting, "the voters to pledge", out);
  }
  offer.next.role = PairRole::kDemoted;
  offer.next.forced = offer.next.confirmed = false;
  ++offer.next.term;
  return offer;
}

NextEntry PairPolicy::StandBy(const In& in, const PartnerStatus* partner, Out& out) {
  const PairState& own = in.cluster.pair();
  if (partner != nullptr && partner->pair.role == PairRole::kDemoted &&
      partner->pair.term > own.term) {
    return TakeOver(in, partner->pair, out);
  }
  if (partner == nullptr || partner->pair.role != PairRole::kPrimary ||
      partner->pair.term < own.term) {
    return own.switching ? Await(in, Phase::kRecruiting, "the primary cluster to answer", out)
                         : std::nullopt;
  }
  phase_ = {};
  if (NextEntry agreed = Agree(in, partner->pair)) {
    return agreed;
  }
  const NodeReport* primary = RecentReport(in.peers, partner->primary, in.now);
  const bool serves = primary != nullptr && primary->boot == partner->primary_boot &&
                      primary->pg == PgState::kPrimary;
  return serves ? Follow(in, *primary) : std::nullopt;
}

// Either way this cluster enters the offered term, so that it answers only once.
NextEntry PairPolicy::TakeOver(const In& in, const PairState& offer, Out& out) {
  const PairState& own = in.cluster.pair();
  if (!own.switching || own.attempt != offer.attempt) {
    return EnterTerm(in, PairRole::kStandby, offer);
  }
  const Position needed = PGQUORUM_FAILOVER_BUG(kPromoteWithoutTail) ? Position() : offer.position;
  ChangePair promotion = EnterTerm(in, PairRole::kPrimary, offer);
  promotion.next.position = needed;
  promotion.outage_began_us = writer_seen_us_;
  if (in.cluster.appointment().timeline == offer.position.timeline) {
    promotion.holders = HoldersOf(in, needed);
  }
  if (promotion.holders.size() >= PromotionQuorum(in.cluster)) {
    return promotion;
  }
  const NextEntry ended =
      Await(in, Phase::kFetching, "a quorum of the standby cluster to get the last WAL", out);
  return ended ? ended : FollowRecruit(in, needed);
}

}  // namespace pgquorum::failover
