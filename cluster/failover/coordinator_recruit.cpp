// From the revoke to the appointment.
#include <algorithm>

#include "cluster/failover/agent.h"
#include "cluster/failover/bug.h"
#include "cluster/failover/commit_quorum.h"
#include "cluster/failover/coordinator.h"
#include "cluster/failover/coordinator_exclusions.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/failover_lag.h"
#include "cluster/failover/login_evidence.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/region_takeover.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/revert_evidence.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

// The revoked node is to blame for the revoke, or was asked to go.
bool Avoided(const ClusterState& cluster, const NodeReport& report) {
  const Reason reason = cluster.recruiting()->reason;
  const bool never_promoted = reason == Reason::kAppointmentStuck &&
                              report.history.timeline < cluster.appointment().timeline;
  return report.node == cluster.recruiting()->from &&
         (reason == Reason::kListenerDead || reason == Reason::kWalNotWritable ||
          reason == Reason::kStepDown || reason == Reason::kSwitchover ||
          reason == Reason::kForced || never_promoted);
}

bool HasObstacle(const CoordinatorInputs& in, const NodeReport& report) {
  return !ObstacleOf(in, report).empty();
}

// Then a node without room is better than none: only a primary can drop a table.
bool NobodyHasRoom(const CoordinatorInputs& in) {
  return std::ranges::none_of(in.cluster.members(), [&in](const auto& member) {
    const NodeReport* report = FreshReport(in, member.first);
    return in.cluster.MustPledge(member.first) && MayBeChosen(in.cluster, member.first) &&
           report != nullptr && report->wal_writable;
  });
}

// It counts as a recruit and can acknowledge, but nobody knows when it could be promoted.
bool HasBacklog(const NodeReport& report) {
  return report.backlog && !PGQUORUM_FAILOVER_BUG(kBacklogLeads);
}

// One of two voters serves reads without the other because no failover will omit its WAL.
bool IsIndispensable(const CoordinatorInputs& in, const NodeReport& report) {
  return report.was_read && in.raft.voters.current.size() == 2 &&
         !in.cluster.recruiting()->accept_loss && !PGQUORUM_FAILOVER_BUG(kReadWalOmitted);
}

// One of two voters that may be indispensable, and has not pledged; zero if there is none. Only a
// report from after the revoke tells, as a node begins no such reads once its log has that.
NodeId AwaitedVoter(const CoordinatorInputs& in, const std::set<NodeId>& pledged) {
  const Recruiting& recruiting = *in.cluster.recruiting();
  if (in.raft.voters.current.size() != 2 || recruiting.accept_loss) {
    return {};
  }
  for (NodeId voter : in.raft.voters.current) {
    const NodeReport* report = AnyReport(in, voter);
    if (in.cluster.MustPledge(voter) && !pledged.contains(voter) &&
        (report == nullptr || report->known_epoch < recruiting.epoch ||
         IsIndispensable(in, *report))) {
      return voter;
    }
  }
  return {};
}

// For people: who answers, but cannot pledge or lead yet.
std::string StillReplaying(const CoordinatorInputs& in) {
  std::string text;
  for (const auto& [id, member] : in.cluster.members()) {
    const NodeReport* report = FreshReport(in, id);
    if (report != nullptr &&
        (report->backlog || report->state == ToString(AgentState::kRecruitSettle))) {
      text += "; " + member.info.name + " has WAL to replay";
    }
  }
  return text;
}

std::string Names(const CoordinatorInputs& in, const std::set<NodeId>& nodes) {
  std::string text;
  for (NodeId node : nodes) {
    text += (text.empty() ? "" : ", ") + in.cluster.NameOf(node);
  }
  return text.empty() ? "none" : text;
}

// Whether an administrator has accepted that commits are lost: now, or by asynchronous rules.
bool LossAccepted(const ClusterState& cluster) {
  return cluster.recruiting()->accept_loss ||
         std::all_of(cluster.rules().begin(), cluster.rules().end(),
                     [](const Rule& rule) { return rule.async; });
}

// Where the WAL ends of whoever was appointed last, once it has pledged: that is everything that
// was acknowledged. It won a full recruit, and since then nobody else could acknowledge. Nothing
// where loss was accepted for it, which the state does not tell from a rule that needs no standby.
std::optional<Position> LastAppointed(const CoordinatorInputs& in) {
  const Appointment& last = in.cluster.appointment();
  const NodeReport* report = AnyReport(in, last.node);
  bool counts = report != nullptr && report->pledge_epoch == in.cluster.highest_epoch() &&
                (last.settled || !last.wait_for_leases);
  return counts ? report->pledge_position : std::nullopt;
}

// What the next primary must have of this recruit's WAL. One that cannot lead itself, or that
// nobody can reach, could otherwise be waited for in vain: with a timeline that nobody else has
// (where that never settled, nothing was acknowledged or shown on it), or with rows of an old
// primary that no standby had.
Position Needed(const CoordinatorInputs& in, const NodeReport& report) {
  Position needed = *report.pledge_position;
  History rest = report.history;
  const bool unreachable = RevokedAsUnreachable(in.cluster, report.node);
  const auto dispensable = [&](Timeline timeline) {
    return ((unreachable || !CanLead(in, report)) && in.cluster.NeverSettled(timeline)) ||
           (unreachable && PGQUORUM_FAILOVER_BUG(kSettledWalIgnored));
  };
  while (dispensable(needed.timeline) && !rest.ancestors.empty()) {
    bool reached = rest.timeline == needed.timeline;
    rest.timeline = rest.ancestors.back().timeline;
    rest.end = rest.ancestors.back().end;
    rest.ancestors.pop_back();
    needed = reached ? in.cluster.Effective(rest) : needed;
  }
  std::optional<Position> enough = CanLead(in, report) ? std::nullopt : LastAppointed(in);
  return enough ? std::min(needed, *enough) : needed;
}

// Members that answer, but cannot pledge before a repair, which needs a primary to copy from.
std::vector<NodeId> AwaitingASource(const CoordinatorInputs& in) {
  std::vector<NodeId> nodes;
  for (const auto& [id, member] : in.cluster.members()) {
    const NodeReport* report = FreshReport(in, id);
    if (in.cluster.MustPledge(id) && !IsFenced(in.cluster, id) && report != nullptr &&
        !report->whole &&
        (report->repair == Repair::kNeedsRewind || report->repair == Repair::kNeedsReclone)) {
      nodes.push_back(id);
    }
  }
  return nodes;
}

}  // namespace

void Coordinator::DoRecruit(const In& in, Out& out) {
  const Recruiting& recruiting = *in.cluster.recruiting();
  std::vector<Recruit> recruits;
  for (const auto& [id, member] : in.cluster.members()) {
    const NodeReport* report = AnyReport(in, id);
    // A pledge and its position last, so an old report counts; to be a candidate the node must
    // answer.
    if (!in.cluster.MustPledge(id) || report == nullptr ||
        report->pledge_epoch != recruiting.epoch || !report->pledge_position ||
        LacksOwnWal(in.cluster, in.peers, id, *report->pledge_position)) {
      continue;
    }
    recruits.push_back({id, report, Needed(in, *report), FreshReport(in, id) != nullptr});
  }
  if (Fetching(in, out) || !Complete(in, recruits, out)) {
    return;
  }
  if (complete_since_ == 0) {
    complete_since_ = in.now;
  }
  const Settings& settings = in.cluster.settings();
  NodeId target = in.cluster.OrderedTarget();
  bool target_here = std::any_of(recruits.begin(), recruits.end(), [target](const Recruit& r) {
    return r.node == target && !HasBacklog(*r.report);
  });
  TimeNs patience_ends = complete_since_ + settings.switchover_tail_timeout;
  if (target && !target_here && in.now < patience_ends && FreshReport(in, target) != nullptr) {
    WakeAt(out, in.now, patience_ends);
    out.waiting_for = "the target of the switchover to pledge";
    return;
  }
  const Recruit* wanted = Prefer(in, recruits);
  if (wanted == nullptr) {
    out.waiting_for = "a recruited node that is fit to be the primary" + Exclusions(in.cluster) +
                      StillReplaying(in);
    return;
  }
  if (const std::string obstacle = ObstacleOf(in, *wanted->report);
      !obstacle.empty() && wanted->node != target && AwaitsOthers(in, recruits, out)) {
    out.waiting_for =
        "another voter to pledge, because of " + in.cluster.NameOf(wanted->node) + ": " + obstacle;
    return;
  }
  if (wanted->node != target && AwaitsBetterRegion(in, wanted->node, complete_since_, out)) {
    return;
  }
  AppointWithTail(in, recruits, *wanted, out);
}

// Appoints `wanted` once it has all the WAL that counts, or else a node that has.
void Coordinator::AppointWithTail(const In& in, const std::vector<Recruit>& recruits,
                                  const Recruit& wanted, Out& out) {
  const Recruit& best = MostAdvanced(in, recruits, wanted);
  if (best.position == wanted.position || PGQUORUM_FAILOVER_BUG(kLongestWalWins)) {
    AppointOne(in, recruits, PGQUORUM_FAILOVER_BUG(kLongestWalWins) ? best : wanted, out);
    return;
  }
  if (!MayBeChosen(in.cluster, best.node) && fetch_tried_.erase(wanted.node) != 0) {
    fetch_node_ = NodeId();  // the source cannot lead instead, so the fetch is repeated
  }
  if (FetchFirst(in, wanted, best, out)) {
    return;
  }
  if (LossAccepted(in.cluster) && !LagsTooFar(in, wanted.position.lsn) &&
      !IsIndispensable(in, *best.report) &&
      (RevokedAsUnreachable(in.cluster, best.node) ||
       (HasBacklog(*best.report) && !in.cluster.recruiting()->accept_loss))) {
    AppointOne(in, recruits, wanted, out);  // the other would not serve soon
    return;
  }
  const Recruit* other = nullptr;
  for (const Recruit& r : recruits) {
    if (r.alive && r.position == best.position && (r.report->wal_writable || NobodyHasRoom(in)) &&
        MayBeChosen(in.cluster, r.node) && CanLead(in, *r.report) && !HasBacklog(*r.report) &&
        CanBegin(*r.report, HighestReportedTimeline(in)) &&
        (other == nullptr || !HasObstacle(in, *r.report))) {
      other = &r;
    }
  }
  if (other != nullptr) {
    AppointOne(in, recruits, *other, out);
  } else {
    out.waiting_for = "the most advanced node, " + in.cluster.NameOf(best.node) + ", to answer" +
                      Exclusions(in.cluster) + StillReplaying(in);
  }
}

// The recruit whose WAL the next primary must have; `wanted` if nobody is further.
const Coordinator::Recruit& Coordinator::MostAdvanced(const In& in,
                                                      const std::vector<Recruit>& recruits,
                                                      const Recruit& wanted) {
  // A node with an obstacle or a backlog may be unable to send its WAL. Where the others are a full
  // recruit without it, what only it has was never acknowledged.
  std::set<NodeId> others;
  for (const Recruit& r : recruits) {
    if (!HasObstacle(in, *r.report) && !HasBacklog(*r.report)) {
      others.insert(r.node);
    }
  }
  const bool others_suffice =
      (!LossAccepted(in.cluster) && in.cluster.RecruitedForAllRules(others)) ||
      PGQUORUM_FAILOVER_BUG(kObstructedIgnored);
  const Recruit* best = &wanted;
  for (const Recruit& r : recruits) {
    if (LossAccepted(in.cluster) && !CanLead(in, *r.report)) {
      continue;  // what only it has is given up: that is what was accepted
    }
    if (others_suffice && !others.contains(r.node) && !IsIndispensable(in, *r.report)) {
      continue;
    }
    bool further = PGQUORUM_FAILOVER_BUG(kLongestWalWins) ? r.position.lsn > best->position.lsn
                                                          : r.position > best->position;
    best = further ? &r : best;
  }
  return *best;
}

bool Coordinator::Complete(const In& in, const std::vector<Recruit>& recruits, Out& out) {
  const Recruiting& recruiting = *in.cluster.recruiting();
  std::set<NodeId> pledged;
  for (const Recruit& r : recruits) {
    pledged.insert(r.node);
  }
  bool whoever = recruiting.accept_loss;
  for (const Rule& rule : in.cluster.rules()) {
    whoever = whoever || rule.async;
  }
  bool complete =
      recruiting.accept_loss ? !pledged.empty() : in.cluster.RecruitedForAllRules(pledged);
  if (PGQUORUM_FAILOVER_BUG(kOnlyLastRule)) {
    complete = in.cluster.rule().Recruited(pledged);
  }
  if (PGQUORUM_FAILOVER_BUG(kRecruitOffByOne) && !complete && !pledged.empty()) {
    std::set<NodeId> more = pledged;
    for (NodeId voter : in.cluster.rule().voters) {
      if (voter != in.cluster.rule().primary && more.insert(voter).second) {
        break;
      }
    }
    complete = in.cluster.RecruitedForAllRules(more);
  }
  if (!complete) {
    out.waiting_for = "recruits for epoch " + ToString(recruiting.epoch) +
                      ", pledged so far: " + Names(in, pledged) + StillReplaying(in);
    return false;
  }
  if (const NodeId voter = AwaitedVoter(in, pledged)) {
    out.waiting_for =
        in.cluster.NameOf(voter) + " to pledge: clients may have read its last commits";
    return false;
  }
  if (!whoever) {
    return true;
  }
  if (AwaitsBetterRecruits(in, pledged, epoch_since_, out)) {
    return false;
  }
  // Whoever answers may be recruited: give those who answer the time to.
  TimeNs gather_ends = epoch_since_ + in.cluster.settings().async_gather_time;
  for (const auto& [id, member] : in.cluster.members()) {
    bool coming = in.cluster.MustPledge(id) && !pledged.contains(id) &&
                  FreshReport(in, id) != nullptr && in.now < gather_ends;
    if (coming) {
      WakeAt(out, in.now, gather_ends);
      out.waiting_for = "more voters to pledge";
      return false;
    }
  }
  return true;
}

// Whom the administrator or the priorities want, among the recruits that answer.
const Coordinator::Recruit* Coordinator::Prefer(const In& in,
                                                const std::vector<Recruit>& recruits) const {
  const Recruiting& recruiting = *in.cluster.recruiting();
  NodeId target = in.cluster.OrderedTarget();
  auto rank = [&](const Recruit& r) {
    bool avoided = Avoided(in.cluster, *r.report);
    const Member& member = *in.cluster.FindMember(r.node);
    uint32_t priority = member.info.priority;
    bool stays = member.state != MemberState::kLeaving;
    bool assigned = in.cluster.IsAssigned(r.report->history.timeline);
    bool included =
        WhyExcluded(in.cluster, r.node).empty() || PGQUORUM_FAILOVER_BUG(kExclusionIgnored);
    return std::make_tuple(r.node == target, included, assigned, !HasObstacle(in, *r.report), stays,
                           priority > 0, !avoided, ~RegionRank(in.cluster, recruiting.from, r.node),
                           priority, r.position,
                           // The lowest id at last, so that every leader chooses the same.
                           ~r.node.value());
  };
  Timeline floor = HighestReportedTimeline(in);
  const Recruit* best = nullptr;
  for (const Recruit& r : recruits) {
    bool fit = r.alive && r.report->repair == Repair::kNone && CanBegin(*r.report, floor) &&
               MayBeChosen(in.cluster, r.node) && CanLead(in, *r.report) &&
               !HasBacklog(*r.report) &&
               (r.report->wal_writable || r.node == target || NobodyHasRoom(in));
    if (fit && (best == nullptr || rank(r) > rank(*best))) {
      best = &r;
    }
  }
  return best;
}

// A fetch that was ordered (by this leader or the one before) goes on until it is complete or too
// late.
bool Coordinator::Fetching(const In& in, Out& out) {
  const std::optional<FetchTail>& fetch = in.cluster.recruiting()->fetch;
  if (!fetch) {
    return false;
  }
  if (fetch_node_ != fetch->node) {
    fetch_node_ = fetch->node;
    fetch_since_ = in.now;
  }
  const NodeReport* report = FreshReport(in, fetch->node);
  TimeNs patience_ends = fetch_since_ + 2 * in.cluster.settings().switchover_tail_timeout;
  bool done = report != nullptr && report->pledge_position &&
              report->pledge_epoch == fetch->epoch && *report->pledge_position >= fetch->until;
  if (done || report == nullptr) {
    fetch_tried_.insert(fetch->node);
    return false;
  }
  if (FreshReport(in, fetch->source) == nullptr || in.now >= patience_ends) {
    // A node that fetches reports no position: while it goes on it is no recruit.
    fetch_tried_.insert(fetch->node);
    Propose(in, out, FetchTail{fetch->epoch, NodeId(), NodeId(), Position()});
    return true;
  }
  WakeAt(out, in.now, patience_ends);
  out.waiting_for = in.cluster.NameOf(fetch->node) + " to fetch its tail from " +
                    in.cluster.NameOf(fetch->source);
  return true;
}

// The wanted node lacks WAL that a recruit has. True: it is being fetched.
bool Coordinator::FetchFirst(const In& in, const Recruit& wanted, const Recruit& best, Out& out) {
  const Recruiting& recruiting = *in.cluster.recruiting();
  History source = best.report->history;
  source.end = std::max(source.end, best.position.lsn);
  // Who has a tail that was begun by hand sends nothing.
  bool possible = best.alive && source.timeline == best.position.timeline &&
                  source.Compatible(wanted.report->history) && source.Contains(wanted.position);
  if (!possible || fetch_tried_.contains(wanted.node)) {
    return false;
  }
  Propose(in, out, FetchTail{recruiting.epoch, wanted.node, best.node, best.position});
  return true;
}

// Somebody who has not pledged may only be restarting: it would be left out again and again, while
// one that can acknowledge nothing is always the first to answer.
bool Coordinator::AwaitsOthers(const In& in, const std::vector<Recruit>& recruits, Out& out) const {
  TimeNs patience_ends = complete_since_ + in.cluster.settings().failure_timeout;
  bool missing = std::any_of(
      in.cluster.members().begin(), in.cluster.members().end(), [&](const auto& member) {
        return in.cluster.MustPledge(member.first) &&
               std::none_of(recruits.begin(), recruits.end(),
                            [&member](const Recruit& r) { return r.node == member.first; });
      });
  if (!missing || in.now >= patience_ends) {
    return false;
  }
  WakeAt(out, in.now, patience_ends);
  out.waiting_for = "another voter to pledge; one needs a repair to acknowledge";
  return true;
}

void Coordinator::AppointOne(const In& in, const std::vector<Recruit>& recruits,
                             const Recruit& winner, Out& out) {
  const ClusterState& cluster = in.cluster;
  const Settings& settings = cluster.settings();
  History reach = winner.report->history;
  Appointable standbys{{}, {}, AwaitingASource(in)};
  for (const Recruit& r : recruits) {
    if (r.node == winner.node || !r.alive || r.report->repair != Repair::kNone ||
        IsFenced(cluster, r.node)) {
      continue;
    }
    const History& theirs = r.report->history;
    bool fits = reach.Compatible(theirs) && reach.Contains({theirs.timeline, theirs.end});
    bool reserve =
        IsReserveOf(cluster, winner.node, r.node) || !cluster.FindMember(r.node)->info.voting;
    std::vector<NodeId>& able = reserve ? standbys.reserves : standbys.regular;
    (fits ? able : standbys.to_repair).push_back(r.node);
  }
  KeepRemoteStandbys(cluster, winner.node, standbys);
  std::vector<NodeId> voters = standbys.regular;
  voters.push_back(winner.node);
  uint32_t floor = cluster.recruiting()->accept_loss ? 0 : cluster.MinAcks();
  const auto fill_from = [&](std::vector<NodeId>& nodes) {
    for (; voters.size() - 1 < floor && !nodes.empty(); nodes.pop_back()) {
      voters.push_back(nodes.back());
    }
  };
  fill_from(standbys.reserves);
  // Who must be repaired before it can acknowledge is taken only when nobody else is there.
  if (voters.size() - 1 < floor && !standbys.to_repair.empty() && AwaitsOthers(in, recruits, out)) {
    return;
  }
  fill_from(standbys.to_repair);
  std::sort(voters.begin(), voters.end());
  uint32_t n = cluster.WantedAcks(voters.size());
  if (!settings.async()) {
    if (voters.size() - 1 < floor) {
      out.waiting_for = "more voters: " + std::to_string(floor) + " must be able to acknowledge" +
                        (NeedsRemoteAck(cluster) ? " in another region" : "");
      return;
    }
    n = std::max(n, floor);
  }
  // With what Needed() has left out of it.
  const Position fork = *winner.report->pledge_position;
  bool forced =
      cluster.recruiting()->reason == Reason::kForced || cluster.recruiting()->accept_loss;
  if (!forced && LagsTooFar(in, fork.lsn)) {
    out.waiting_for = cluster.NameOf(winner.node) + " lags too far for an automatic failover";
    return;
  }
  if (AwaitsOldPrimary(in, epoch_since_, out)) {
    if (const std::optional<PutRecord> fence = AutomaticFence(in, epoch_since_, out)) {
      Propose(in, out, *fence);
    }
    return;
  }
  Appoint appoint;
  appoint.epoch = cluster.recruiting()->epoch;
  appoint.node = winner.node;
  appoint.boot = winner.report->boot;
  appoint.position = fork;
  appoint.voters = voters;
  appoint.n = n;
  appoint.timeline_floor = HighestReportedTimeline(in);
  appoint.now_us = in.wall_us;
  Propose(in, out, appoint);
}

}  // namespace pgquorum::failover
