// Keeping (V, n, S, g) and the Raft membership in line with the nodes that are there.
#include <algorithm>

#include "cluster/failover/bug.h"
#include "cluster/failover/commit_quorum.h"
#include "cluster/failover/coordinator.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/regions.h"
#include "cluster/failover/topology.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

// A learner this close to the leader's log becomes a voter.
constexpr uint64_t kCaughtUpEntries = 64;

uint64_t Lag(const NodeReport& primary, const NodeReport& standby) {
  uint64_t end = primary.history.end.value();
  uint64_t received = standby.receive_lsn.value();
  return end > received ? end - received : 0;
}

bool Fenced(const CoordinatorInputs& in, NodeId node) {
  return IsFenced(in.cluster, node) && !PGQUORUM_FAILOVER_BUG(kFencedInQuorum);
}

std::size_t OtherVotersAnswering(const CoordinatorInputs& in, NodeId node) {
  return static_cast<std::size_t>(std::ranges::count_if(in.raft.voters.current, [&](NodeId voter) {
    return voter != node && FreshReport(in, voter) != nullptr;
  }));
}

// The last word of a standby was that it is being shut down, and not for a restart in place. Where
// the majority ends with it, commits would gain only a moment, and lose their second copy.
bool AnnouncedAbsence(const CoordinatorInputs& in, NodeId node) {
  const NodeReport* last = AnyReport(in, node);
  return last != nullptr && last->wants_step_down && last->pg == PgState::kStandby &&
         2 * OtherVotersAnswering(in, node) > in.raft.voters.current.size();
}

// A new observer leaves S and V first. And it keeps its vote while the majority depends on it.
bool MayLoseVote(const CoordinatorInputs& in, NodeId node) {
  const std::vector<NodeId>& voters = in.raft.voters.current;
  // The abstainer waits until the one before it has its vote back.
  const auto votes = [&](const auto& m) {
    return !m.second.info.voting || Contains(voters, m.first);
  };
  const bool released = node == RaftAbstainer(in.cluster)
                            ? std::ranges::all_of(in.cluster.members(), votes)
                            : !in.cluster.IsVoterOfAnyRule(node);
  return !in.cluster.recruiting() && released &&
         2 * OtherVotersAnswering(in, node) > voters.size() - 1;
}

// With a third voter, a failover could omit what clients have read on one of the two. A node begins
// no such reads once it knows of a third member, so only a report that has applied as much tells.
bool MayAddVoter(const CoordinatorInputs& in) {
  const std::vector<NodeId>& voters = in.raft.voters.current;
  return voters.size() != 2 || std::ranges::all_of(voters, [&](NodeId voter) {
           const NodeReport* report = AnyReport(in, voter);
           return report != nullptr && !report->was_read &&
                  report->applied_index >= in.cluster.applied_index();
         });
}

}  // namespace

bool Coordinator::StaysVoter(const In& in, const Member& member, Out& out) {
  const NodeReport* report = FreshReport(in, member.id);
  const NodeReport* primary = FreshReport(in, in.cluster.rule().primary);
  const Settings& settings = in.cluster.settings();
  if (member.state == MemberState::kLeaving || !member.info.voting || Fenced(in, member.id) ||
      AnnouncedAbsence(in, member.id)) {
    return false;
  }
  if (report != nullptr && report->repair != Repair::kNone) {
    bad_since_.emplace(member.id, in.now);
    return false;  // it waits for this
  }
  bool streams = report != nullptr && Streams(in, *report);
  // Attached without taking anything is as bad as not attached.
  bool behind = streams && primary != nullptr && Lag(*primary, *report) > 0 &&
                report->receive_lsn <= progress_[member.id];
  if (report != nullptr) {
    progress_[member.id] = report->receive_lsn;
  }
  if (streams && !behind) {
    bad_since_.erase(member.id);
    return true;
  }
  TimeNs since = bad_since_.emplace(member.id, in.now).first->second;
  WakeAt(out, in.now, since + settings.dead_voter_timeout);
  return in.now < since + settings.dead_voter_timeout;
}

// Who left V because it was attached and took nothing comes back when it has taken something; it
// would be put out again at once.
bool Coordinator::StillTakesNothing(const NodeReport& primary, const NodeReport& report) const {
  auto left_with = progress_.find(report.node);
  return bad_since_.contains(report.node) && left_with != progress_.end() &&
         report.receive_lsn <= left_with->second && Lag(primary, report) > 0;
}

bool Coordinator::MayBecomeVoter(const In& in, const Member& member) const {
  const NodeReport* report = FreshReport(in, member.id);
  const NodeReport* primary = FreshReport(in, in.cluster.rule().primary);
  return member.data() && member.info.voting && member.state == MemberState::kActive &&
         report != nullptr && primary != nullptr && !Fenced(in, member.id) && Healthy(*report) &&
         (IsReserve(in.cluster, member.id) ? ReceivesWal(in.cluster, *report)
                                           : Streams(in, *report)) &&
         report->known_epoch == in.cluster.highest_epoch() &&
         Lag(*primary, *report) <= in.cluster.settings().max_join_lag &&
         !StillTakesNothing(*primary, *report) &&
         (Contains(in.raft.voters.current, member.id) || member.id == RaftAbstainer(in.cluster));
}

// A voter that waits to leave V for its repair, but that V cannot spare.
void Coordinator::RepairInPlace(const In& in, Out& out) {
  const Rule& rule = in.cluster.rule();
  const NodeReport* allowed = rule.repair ? FreshReport(in, rule.repair) : nullptr;
  if (rule.repair && rule.IsVoter(rule.repair)) {
    if (allowed != nullptr && Streams(in, *allowed)) {
      Propose(in, out, AllowRepair{rule.epoch, NodeId()});
    }
    return;
  }
  for (NodeId voter : rule.voters) {
    const NodeReport* report = FreshReport(in, voter);
    bool needs = report != nullptr && (report->repair == Repair::kNeedsRewind ||
                                       report->repair == Repair::kNeedsReclone);
    auto since = bad_since_.find(voter);
    if (!needs || voter == rule.primary || since == bad_since_.end()) {
      continue;
    }
    TimeNs patience_ends = since->second + in.cluster.settings().dead_voter_timeout;
    if (in.now >= patience_ends) {
      Propose(in, out, AllowRepair{rule.epoch, voter});
      return;
    }
    WakeAt(out, in.now, patience_ends);
  }
}

void Coordinator::Maintain(const In& in, Out& out) {
  const ClusterState& cluster = in.cluster;
  const Rule& rule = cluster.rule();
  const NodeReport* primary = FreshReport(in, rule.primary);
  const FailoverRequest* request = cluster.PendingRequest();
  if (primary == nullptr || primary->boot != cluster.appointment().boot ||
      primary->pg != PgState::kPrimary || (request != nullptr && request->draining)) {
    return;
  }
  std::vector<QuorumCandidate> candidates;
  for (const auto& [id, member] : cluster.members()) {
    if (id == rule.primary || !(rule.IsVoter(id) || MayBecomeVoter(in, member))) {
      continue;
    }
    if (!rule.IsVoter(id)) {
      bad_since_.erase(id);
    }
    const bool lost = rule.IsVoter(id) && !StaysVoter(in, member, out);
    const NodeReport* report = FreshReport(in, id);
    const auto bad = bad_since_.find(id);
    const bool stuck =
        bad != bad_since_.end() && in.now >= bad->second + cluster.settings().failure_timeout;
    const bool stalled = report == nullptr || stuck;
    candidates.push_back({id, lost, !stalled && Streams(in, *report), stalled});
  }
  RepairInPlace(in, out);
  bool confirmed = primary->list_epoch == rule.epoch && primary->list_version == rule.version &&
                   primary->list_confirmed;
  std::optional<ChangeRule> change =
      NextRule(rule, ChooseQuorum(cluster, std::move(candidates)),
               confirmed || PGQUORUM_FAILOVER_BUG(kRuleWithoutConfirmation));
  if (change) {
    Propose(in, out, *change);
  } else if (!confirmed) {
    out.waiting_for = "the synchronous list to be in force";
  }
}

void Coordinator::HandleMembership(const In& in, Out& out) {
  if (in.raft.change_pending) {
    return;
  }
  auto change = [&out](RaftChange::Kind kind, NodeId node) {
    if (out.raft_changes.empty()) {  // one at a time
      out.raft_changes.push_back({kind, node});
    }
  };
  const NodeId abstainer = RaftAbstainer(in.cluster);
  for (const auto& [id, member] : in.cluster.members()) {
    const bool shall_vote = member.info.voting && id != abstainer;
    bool voter = Contains(in.raft.voters.current, id);
    bool learner = Contains(in.raft.learners, id);
    if (member.state == MemberState::kLeaving) {
      if (in.cluster.IsVoterOfAnyRule(id)) {
        continue;
      }
      if (voter || learner) {
        change(RaftChange::Kind::kRemove, id);
      } else {
        Propose(in, out, ForgetMember{id});
      }
      continue;
    }
    if (voter) {
      if (member.state == MemberState::kJoining) {
        Propose(in, out, SetMemberState{id, MemberState::kActive});
      } else if (!shall_vote && MayLoseVote(in, id)) {
        change(RaftChange::Kind::kAddLearner, id);
      }
      continue;
    }
    if (!learner) {
      change(RaftChange::Kind::kAddLearner, id);
      continue;
    }
    auto match = in.raft.match.find(id);
    bool caught_up =
        match != in.raft.match.end() && match->second + kCaughtUpEntries >= in.raft.last_index;
    if (!caught_up || FreshReport(in, id) == nullptr) {
      continue;
    }
    if (shall_vote && MayAddVoter(in)) {
      change(RaftChange::Kind::kPromote, id);
    } else if (!shall_vote && member.state == MemberState::kJoining) {
      Propose(in, out, SetMemberState{id, MemberState::kActive});
    }
  }
  for (const std::vector<NodeId>* nodes : {&in.raft.voters.current, &in.raft.learners}) {
    for (NodeId node : *nodes) {
      if (in.cluster.FindMember(node) == nullptr) {
        change(RaftChange::Kind::kRemove, node);
      }
    }
  }
}

}  // namespace pgquorum::failover
