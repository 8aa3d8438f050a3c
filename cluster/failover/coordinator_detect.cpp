// Is the primary gone, and would a failover succeed?
#include <algorithm>

#include "cluster/failover/bug.h"
#include "cluster/failover/coordinator.h"
#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/failover_attempts.h"
#include "cluster/failover/failover_lag.h"
#include "cluster/failover/login_evidence.h"
#include "cluster/failover/node_records.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

// A standby that is no further behind has replayed what made the primary deny logins, if that was a
// statement.
constexpr uint32_t kCurrentCatalogMs = 500;

bool DeniesLogins(const CoordinatorInputs& in, NodeId node) {
  return std::ranges::any_of(AttemptsAt(in, node), [](const Attempt& attempt) {
    return attempt.login->outcome == LoginOutcome::kDenied ||
           attempt.login->outcome == LoginOutcome::kClientDenied;
  });
}

// The appointed start still runs: to stop it is a loss unless another node does better.
bool StillRuns(const CoordinatorInputs& in, Reason reason) {
  const Appointment& app = in.cluster.appointment();
  return (reason == Reason::kListenerDead || reason == Reason::kWalNotWritable) &&
         (AnyReport(in, app.node)->boot == app.boot || !app.settled);
}

}  // namespace

// Missed heartbeats may be the heartbeats' fault: voters still receive new WAL from the primary, or
// this node was stalled itself.
bool Coordinator::CounterEvidence(const In& in, NodeId primary) const {
  const Settings& settings = in.cluster.settings();
  auto fresh_ms = static_cast<uint32_t>(settings.failure_timeout / (2 * kMs));
  const NodeReport* own = AnyReport(in, self_);
  if (own != nullptr && own->stalled_ms > fresh_ms) {
    return true;
  }
  for (NodeId voter : in.cluster.rule().voters) {
    const NodeReport* report = voter == primary ? nullptr : FreshReport(in, voter);
    if (report != nullptr && Streams(in, *report) && report->receive_age_ms < fresh_ms) {
      return true;
    }
  }
  return false;
}

Coordinator::Evidence Coordinator::Judge(const In& in, Out& out) {
  const Settings& settings = in.cluster.settings();
  const Appointment& app = in.cluster.appointment();
  const PeerView* view = FindView(in, app.node);
  TimeNs last_sign = in.raft.leader_since;
  if (view != nullptr && view->report) {
    last_sign = view->received_at;
  }
  if (view != nullptr && view->reset_at != 0 && view->listener_refused) {
    return {Reason::kPostmasterGone, std::min(last_sign, view->reset_at)};
  }
  // Its kernel closed the connection and its postmaster still listens: the server, or the worker
  // alone, restarts. A busy machine takes its time for that, and a resume is quicker than a
  // failover.
  bool restarts = view != nullptr && view->reset_at != 0 && view->reset_at >= view->received_at;
  TimeNs silent_at = last_sign + (restarts ? 2 : 1) * settings.failure_timeout;
  if (in.now >= silent_at) {
    TimeNs patience_ends = silent_at + settings.lease_duration;
    if (in.now < patience_ends && CounterEvidence(in, app.node)) {
      WakeAt(out, in.now, patience_ends);
      out.waiting_for = "the primary is silent, but there is evidence that it works";
      return {};
    }
    return {Reason::kHeartbeatsMissed, last_sign};
  }
  WakeAt(out, in.now, silent_at);
  const NodeReport* report = view != nullptr && view->report ? &*view->report : nullptr;
  if (report == nullptr) {
    return {};
  }
  if (report->wants_step_down || report->repair != Repair::kNone) {
    return {Reason::kStepDown, view->received_at};
  }
  if (!report->listener_ok ||
      (MajorityLockedOut(in, /*lasting=*/true) && !PGQUORUM_FAILOVER_BUG(kLoginsIgnored))) {
    return {Reason::kListenerDead, view->received_at};
  }
  if (!report->wal_writable) {
    return {Reason::kWalNotWritable, view->received_at};
  }
  bool serving = report->pg == PgState::kPrimary && report->boot == app.boot;
  if (serving || !app.settled) {
    not_serving_since_ = 0;
    return {};
  }
  // It restarted. A resume is quicker than a failover, unless the restart drags on.
  if (not_serving_since_ == 0) {
    not_serving_since_ = in.now;
  }
  TimeNs patience_ends = not_serving_since_ + settings.failure_timeout;
  if (in.now < patience_ends) {
    WakeAt(out, in.now, patience_ends);
    return {};
  }
  return {Reason::kPostmasterGone, not_serving_since_};
}

bool Coordinator::EnoughAnswer(const In& in, bool without_primary, bool with_diverged) {
  std::set<NodeId> answering;
  std::size_t candidates = 0;
  for (const auto& [id, member] : in.cluster.members()) {
    const NodeReport* report = FreshReport(in, id);
    if (report == nullptr || !member.data() ||
        ((!member.info.voting || member.state != MemberState::kActive) &&
         !in.cluster.IsVoterOfAnyRule(id)) ||
        !(report->repair == Repair::kNone || (with_diverged && report->whole))) {
      continue;
    }
    if (id == in.cluster.rule().primary) {
      if (!without_primary) {
        answering.insert(id);
      }
      continue;
    }
    if (report->pg != PgState::kStandby && report->pg != PgState::kPrimary) {
      continue;
    }
    answering.insert(id);
    // A stuck appointment may be made anew for the same node, which then needs only standbys.
    const bool reappoints = with_diverged && !without_primary;
    candidates += reappoints || WhyNotTarget(in.cluster, id).empty() ? 1 : 0;
  }
  // A fenced node can pledge, but gets no WAL to acknowledge.
  const auto unfenced = static_cast<std::size_t>(
      std::ranges::count_if(answering, [&in](NodeId node) { return !IsFenced(in.cluster, node); }));
  std::size_t acks = unfenced == 0 ? 0 : unfenced - 1;
  bool allowed = in.cluster.settings().async() || acks >= in.cluster.MinAcks();
  return candidates > 0 && allowed && in.cluster.RecruitedForAllRules(answering);
}

bool Coordinator::MayAttemptFailover(const In& in, Out& out) {
  const int64_t blocked_until_us = CountFailoverAttempts(in.cluster, in.wall_us).blocked_until_us;
  if (blocked_until_us != 0) {
    WakeAt(out, in.now, in.now + (blocked_until_us - in.wall_us) * 1000);
    out.waiting_for =
        "a failover is needed, but max_failover_attempts is reached; "
        "see system.failover_attempts";
  }
  return blocked_until_us == 0;
}

// The standbys that could do what the appointed node cannot.
std::vector<const NodeReport*> Coordinator::ProvenSuccessors(const In& in) {
  std::vector<const NodeReport*> successors;
  const NodeReport* own_word = FreshReport(in, in.cluster.appointment().node);
  // Logins as a client matter only where they are the evidence. And any primary is better than one
  // whose postmaster or disk hangs.
  const bool admits_fault = own_word != nullptr && !Healthy(*own_word);
  const auto proven = [&](NodeId node) {
    return LoginProven(in, node, LoginNeed::kClientsToo) ||
           (admits_fault && LoginProven(in, node, LoginNeed::kStandbys));
  };
  for (const auto& [id, member] : in.cluster.members()) {
    const NodeReport* report = FreshReport(in, id);
    if (id == in.cluster.appointment().node || report == nullptr || !member.data() ||
        !member.info.voting || member.state != MemberState::kActive ||
        report->pg != PgState::kStandby) {
      continue;
    }
    if ((Healthy(*report) || PGQUORUM_FAILOVER_BUG(kSuccessorWithoutRoom)) &&
        (admits_fault || !Obstructed(*report)) && WhyNotTarget(in.cluster, id).empty() &&
        !LagsTooFar(in, WalEnd(*report)) && proven(id)) {
      successors.push_back(report);
    }
  }
  return successors;
}

bool Coordinator::HasSuccessor(const In& in) {
  const NodeId primary = in.cluster.appointment().node;
  // Nobody could fetch what only it has, and a restart would not open its port.
  if (AnyReport(in, primary)->listener_ok && MajorityLockedOut(in, /*lasting=*/true) &&
      !EnoughAnswer(in, /*without_primary=*/true)) {
    return false;
  }
  const bool denied = DeniesLogins(in, primary);
  return std::ranges::any_of(ProvenSuccessors(in), [denied](const NodeReport* report) {
    return !denied || report->replay_lag_ms < kCurrentCatalogMs;
  });
}

void Coordinator::Detect(const In& in, Out& out) {
  Evidence evidence = Judge(in, out);
  if (evidence.reason == Reason::kNone) {
    return;
  }
  if (!in.cluster.settings().automatic_failover) {
    out.waiting_for =
        std::string("automatic failover is switched off (") + ToString(evidence.reason) + ")";
    return;
  }
  bool silent =
      evidence.reason == Reason::kHeartbeatsMissed || evidence.reason == Reason::kPostmasterGone;
  // One that is being shut down does not come back to pledge.
  const bool leaves = !silent && AnyReport(in, in.cluster.appointment().node)->wants_step_down;
  if (!EnoughAnswer(in, silent || leaves)) {
    out.waiting_for = std::string("primary lost (") + ToString(evidence.reason) +
                      "), but too few voters answer for a failover, or none may be promoted";
    return;
  }
  if (StillRuns(in, evidence.reason) && !HasSuccessor(in)) {
    out.waiting_for = std::string("the primary is impaired (") + ToString(evidence.reason) +
                      "), but no standby is proven to do better";
    return;
  }
  if (!MayAttemptFailover(in, out)) {
    return;
  }
  Revoke revoke;
  revoke.current = in.cluster.highest_epoch();
  revoke.reason = evidence.reason;
  revoke.outage_began_us = in.wall_us - (in.now - evidence.last_sign) / 1000;
  revoke.now_us = in.wall_us;
  Propose(in, out, revoke);
}

}  // namespace pgquorum::failover
