#include "cluster/failover/agent.h"

#include <algorithm>
#include <utility>

#include "cluster/failover/agent_context.h"
#include "cluster/failover/node_records.h"
#include "cluster/failover/orders.h"
#include "cluster/failover/partner_status.h"
#include "cluster/failover/revert_evidence.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr TimeNs kRetry = 1000 * kMs;

Fit Compare(const LocalFacts& facts, const NodeReport* primary) {
  if (primary == nullptr || !facts.wal_end_known() || facts.pg != PgState::kStandby) {
    return Fit::kUnknown;
  }
  const History& theirs = primary->history;
  if (facts.foreign_timeline && theirs.EndOf(facts.foreign_timeline)) {
    return Fit::kIncompatible;  // begun by hand here, assigned there
  }
  if (facts.foreign_timeline > facts.history.timeline) {
    return Fit::kIncompatible;  // files of that timeline, but no WAL that a rewind would notice
  }
  if (!theirs.Compatible(facts.wal())) {
    return Fit::kIncompatible;
  }
  Position position = facts.position();
  // WAL of the assigned timeline can only have come from that primary; its report may be older.
  if (position.timeline == theirs.timeline || theirs.Contains(position)) {
    return Fit::kContained;
  }
  // pg_rewind sees only what was replayed.
  return facts.replay_settled ? Fit::kDiverged : Fit::kUnknown;
}

// What a part of the WAL shows holds for the whole, so a rewind need not wait for the end of
// replay. Not for a node whose position may be needed, or whose replay is held back on purpose.
bool DivergesAhead(const AgentInputs& in, NodeId self, const NodeReport* primary) {
  const History& ahead = in.facts.read_ahead;
  return primary != nullptr && ahead.timeline && in.current && in.cluster.appointment().settled &&
         !in.cluster.IsVoterOfAnyRule(self) && !in.facts.foreign_timeline && !in.facts.restored &&
         in.facts.apply_delay_ms == 0 && ahead.timeline != primary->history.timeline &&
         primary->history.Compatible(ahead) &&
         (!primary->history.Contains({ahead.timeline, ahead.end}) ||
          PGQUORUM_FAILOVER_BUG(kEarlyRewindOfPrefix));
}

// The report of another node that was appointed, by the start that the appointment names.
const NodeReport* FindAppointed(const AgentInputs& in, NodeId self) {
  const Appointment& app = in.cluster.appointment();
  auto peer = in.peers.find(app.node);
  bool known = app.node != self && peer != in.peers.end() && peer->second.report &&
               peer->second.report->boot == app.boot;
  return known ? &*peer->second.report : nullptr;
}

// Before its promotion the appointed node is a standby, and the new timeline will begin where its
// WAL ends. Who has no more than that can connect already; the stream goes on with the new timeline
// by itself. An older report of the same start does no harm: within one start WAL is only added.
bool FitsBeforePromotion(const AgentInputs& in, const NodeReport& appointed) {
  return in.facts.wal_end_known() && !in.facts.foreign_timeline &&
         appointed.pg == PgState::kStandby && appointed.history.Compatible(in.facts.wal()) &&
         appointed.history.Contains(in.facts.position());
}

}  // namespace

const char* ToString(AgentState state) {
  static const char* const kNames[kAgentStates] = {
      "starting",     "witness",        "closed",         "waiting",  "following",
      "recruit_stop", "recruit_settle", "recruit_pledge", "pledged",  "fetching",
      "resuming",     "preparing",      "promoting",      "marking",  "barrier",
      "primary",      "draining",       "demoting",       "repairing"};
  auto index = static_cast<std::size_t>(state);
  return index < kAgentStates ? kNames[index] : "any";
}

std::string Agent::DumpTransitions() {
  std::string text = "| from | condition | to | why |\n|---|---|---|---|\n";
  for (const Transition& t : Transitions()) {
    text += std::string("| ") + ToString(t.from) + " | " + t.condition + " | " + ToString(t.to) +
            " | " + t.why + " |\n";
  }
  return text;
}

Position EffectivePosition(const ClusterState& cluster, const LocalFacts& facts) {
  History history = PGQUORUM_FAILOVER_BUG(kBacklogUncounted) ? facts.history : facts.wal();
  while (facts.foreign_timeline && history.timeline >= facts.foreign_timeline &&
         !history.ancestors.empty()) {
    history.timeline = history.ancestors.back().timeline;
    history.end = history.ancestors.back().end;
    history.ancestors.pop_back();
  }
  return cluster.Effective(history);
}

void Agent::Interpret(const AgentInputs& in, Context& c) {
  bool usable = !c.recruiting && in.facts.boot && c.app.epoch >= in.facts.pledge_epoch;
  bool this_start =
      c.app.boot == in.facts.boot ||
      (PGQUORUM_FAILOVER_BUG(kObeyStaleAppointment) && !c.app.settled && c.app.boot) ||
      (PGQUORUM_FAILOVER_BUG(kResumeWithoutBoot) && c.app.settled && c.app.boot);
  c.mine = usable && c.app.node == self_ && this_start;
  c.resumable = usable && !c.mine && in.cluster.rule().primary == self_;
  c.member = in.cluster.FindMember(self_) != nullptr;
  c.reverted = (in.log_reverted && !PGQUORUM_FAILOVER_BUG(kRevertedVoterPledges)) ||
               (in.current && in.facts.replay_settled &&
                LacksOwnWal(in.cluster, in.peers, self_, in.facts.position()));
  c.must_pledge = in.cluster.MustPledge(self_);
  c.fenced = IsFenced(in.cluster, self_);
  c.reinitialize = in.current && MustReinitialize(in.cluster, self_, in.facts.boot);
  const bool may_follow = c.app.epoch >= in.facts.pledge_epoch && !c.recruiting && !c.fenced;
  const NodeReport* appointed = may_follow ? FindAppointed(in, self_) : nullptr;
  bool promoted = appointed != nullptr && appointed->pg == PgState::kPrimary &&
                  appointed->history.timeline == c.app.timeline;
  c.primary = promoted ? appointed : nullptr;
  c.fits_early = appointed != nullptr && FitsBeforePromotion(in, *appointed);
  c.fit = Compare(in.facts, c.primary);
  if (c.fit == Fit::kUnknown && DivergesAhead(in, self_, c.primary)) {
    c.fit = Fit::kDiverged;
  }
  c.source = source_chooser_.Choose(in, self_,
                                    state_ == AgentState::kFollowing ? follow_source_ : NodeId());
  if (const auto writer = in.peers.find(c.app.node);
      writer != in.peers.end() && !IsPartnerNode(c.app.node) && writer->second.report &&
      writer->second.report->gate_open) {
    writer_seen_at_ = writer->second.received_at;
  }
  c.position = EffectivePosition(in.cluster, in.facts);
  const FailoverRequest* request = in.cluster.PendingRequest();
  if (c.mine && request != nullptr && request->draining && !request->epoch) {
    c.draining = request;
  }
}

AgentOutput Agent::Step(const AgentInputs& in) {
  Context c(in);
  if (in.cluster.created() && !in.facts.witness) {
    Interpret(in, c);
  }
  if (c.recruiting && recruiting_seen_ != c.recruiting->epoch) {
    recruiting_seen_ = c.recruiting->epoch;
    recruiting_since_ = c.now;
  }
  if (c.LeaseValid() || (state_ != AgentState::kPrimary && state_ != AgentState::kDraining)) {
    lease_lost_at_ = 0;
  } else if (lease_lost_at_ == 0) {
    lease_lost_at_ = c.now;
  }
  if (entered_at_ == 0) {
    entered_at_ = c.now;  // the first step of this agent
    boot_ = in.facts.boot;
  }
  Run(c);
  boot_ = in.facts.boot;

  AgentOutput out;
  detail_.clear();
  Act(c, out.actions);
  Deduplicate(c, out.actions);
  bool leads = c.mine && state_ >= AgentState::kPromoting && state_ <= AgentState::kDraining;
  out.lease_epoch = leads ? c.app.epoch : Epoch();
  out.report = MakeReport(c);
  out.report_now = WorthReporting(c, out.report);
  if (out.report_now) {
    last_report_ = out.report;
  }
  if (c.settings.multi_region() && !in.facts.witness) {
    out.report.recovery_point = recovery_point_.Step(in.cluster, in.peers, out.report, in.now);
  }
  out.report.saw_writer = writer_seen_at_ != 0 && in.now - writer_seen_at_ <= kPairMemory;
  out.wake_at = WakeAt(c);
  return out;
}

void Agent::Enter(AgentState next, const Context& c) {
  if (next == AgentState::kStarting) {
    boot_ = c.facts.boot;
  }
  if (next == AgentState::kFollowing) {
    follow_node_ = c.app.node;
    follow_timeline_ = c.app.timeline;
    follow_source_ = c.source;
  }
  if (next == AgentState::kRepairing && state_ == AgentState::kFollowing) {
    reclone_for_ = follow_timeline_;
    recycled_ = c.facts.stream_error == StreamError::kWalRecycled;
  }
  catch_up_.reset();
  state_ = next;
  entered_at_ = c.now;
}

// An action is sent once and repeated each second while the facts do not show its effect.
void Agent::Deduplicate(const Context& c, std::vector<Action>& out) {
  std::vector<std::pair<Action, TimeNs>> pending;
  std::vector<Action> send;
  for (Action& action : out) {
    auto known = std::find_if(pending_.begin(), pending_.end(),
                              [&action](const auto& p) { return p.first == action; });
    if (known != pending_.end() && c.now < known->second) {
      pending.push_back(*known);
      continue;
    }
    pending.emplace_back(action, c.now + kRetry);
    send.push_back(std::move(action));
  }
  pending_ = std::move(pending);
  out = std::move(send);
}

TimeNs Agent::WakeAt(const Context& c) const {
  TimeNs wake = kNever;
  auto at = [&wake, &c](TimeNs time) {
    if (time > c.now) {
      wake = std::min(wake, time);
    }
  };
  for (const auto& [action, retry] : pending_) {
    at(retry);
  }
  if (state_ == AgentState::kPrimary || state_ == AgentState::kDraining) {
    at(c.lease_deadline);
    if (lease_lost_at_ != 0) {
      at(lease_lost_at_ + c.settings.demote_timeout);
    }
  }
  if ((state_ == AgentState::kPrimary || state_ == AgentState::kBarrier) && nudge_due_ != 0) {
    at(nudge_due_);
  }
  if (state_ == AgentState::kFollowing && c.recruiting) {
    at(recruiting_since_ + c.settings.switchover_tail_timeout);
  }
  if (state_ == AgentState::kStarting || state_ == AgentState::kResuming) {
    at(entered_at_ + c.settings.demote_timeout);
  }
  if (state_ == AgentState::kRepairing) {
    at(entered_at_ + c.settings.appointment_timeout);
  }
  if (state_ == AgentState::kBarrier) {
    at(entered_at_ + c.settings.appointment_timeout / 4);
  }
  return wake;
}

}  // namespace pgquorum::failover
