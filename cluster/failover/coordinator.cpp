#include "cluster/failover/coordinator.h"

#include <algorithm>

#include "cluster/failover/coordinator_views.h"
#include "cluster/failover/failover_attempts.h"
#include "cluster/failover/failover_lag.h"
#include "cluster/failover/login_evidence.h"
#include "cluster/failover/region_takeover.h"
#include "cluster/failover/revert_evidence.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {
constexpr TimeNs kProposalRetry = 500 * kMs;
constexpr TimeNs kLagRecordInterval = 1000 * kMs;
constexpr TimeNs kProgressInterval = 10'000 * kMs;
}  // namespace

void Coordinator::Reset() {
  *this = Coordinator(self_);
}

void Coordinator::Propose(const In& in, Out& out, Command command) {
  TimeNs& repeat = proposed_[ToString(command)];
  if (repeat != 0 && in.now < repeat) {
    out.wake_at = std::min(out.wake_at, repeat);
    return;
  }
  repeat = in.now + kProposalRetry;
  out.wake_at = std::min(out.wake_at, repeat);
  out.proposals.push_back(std::move(command));
}

// Starts the clocks of this leader.
void Coordinator::Track(const In& in) {
  if (in.raft.term != term_) {
    Reset();
    term_ = in.raft.term;
    progress_due_ = in.now + kProgressInterval;
  }
  std::erase_if(proposed_, [&in](const auto& p) { return p.second <= in.now - kProposalRetry; });
  Epoch epoch = in.cluster.highest_epoch();
  if (epoch != epoch_seen_) {
    epoch_seen_ = epoch;
    epoch_since_ = in.now;
    complete_since_ = 0;
    fetch_node_ = NodeId();
    fetch_tried_.clear();
    not_serving_since_ = 0;
    bad_since_.clear();
    progress_.clear();
  }
  if (in.cluster.appointment().timeline != appointment_seen_) {
    appointment_seen_ = in.cluster.appointment().timeline;
    appointed_since_ = in.now;
    not_serving_since_ = 0;
  }
}

CoordinatorOutput Coordinator::Step(const CoordinatorInputs& in) {
  CoordinatorOutput out;
  if (!in.raft.caught_up || !in.cluster.created()) {
    return out;
  }
  Track(in);
  if (BeginGeneration(in, out)) {
    return out;
  }
  if (in.cluster.paired() && HandlePair(in, out)) {
    HandleMembership(in, out);
    return out;
  }
  KeepLagOnRecord(in, out);
  HandleRequest(in, out);
  if (in.cluster.recruiting()) {
    DoRecruit(in, out);
  } else {
    AnswerResume(in, out);
    if (!in.cluster.appointment().settled) {
      DoSettle(in, out);
    } else {
      Maintain(in, out);
    }
    Detect(in, out);
  }
  if (const auto revoke = AutomaticTakeover(in, out); revoke && MayAttemptFailover(in, out)) {
    Propose(in, out, *revoke);
  }
  HandleMembership(in, out);
  return out;
}

void Coordinator::KeepLagOnRecord(const In& in, Out& out) {
  // The last report of a revoked primary is worth an entry at once.
  if (in.now < lag_record_due_ && !in.cluster.recruiting()) {
    return;
  }
  std::optional<PutRecord> put = RecordPrimaryEnd(in);
  if (!put && in.now >= progress_due_ && !in.cluster.recruiting()) {
    progress_due_ = in.now + kProgressInterval;
    put = RecordProgress(in);
  }
  if (put) {
    lag_record_due_ = in.now + kLagRecordInterval;
    Propose(in, out, std::move(*put));
  }
}

// True if the pair allows this cluster no writer now.
bool Coordinator::HandlePair(const In& in, Out& out) {
  if (std::optional<Command> next = pair_.Step(in, out)) {
    Propose(in, out, std::move(*next));
  }
  if (in.cluster.pair().switching && !in.cluster.recruiting() &&
      in.cluster.rule().primary == self_) {
    out.hand_over = ChooseTarget(in);
  }
  const std::string why = WhyNoWriter(in);
  if (out.waiting_for.empty() && in.cluster.pair().role != PairRole::kStandby) {
    out.waiting_for = why;
  }
  return !why.empty();
}

// A membership was forced, and the state is still that of before. Nothing else is decided on it: it
// counts on nodes that are shut out. Whoever leads does this, so a crash or a change of leaders
// between the two entries loses nothing.
bool Coordinator::BeginGeneration(const In& in, Out& out) {
  Epoch highest = in.cluster.highest_epoch();
  if (!in.raft.forced || in.raft.forced->generation == highest.generation) {
    return false;
  }
  ForceQuorum force{
      highest, in.raft.forced->generation, {}, in.raft.forced->requested_by, in.wall_us};
  for (NodeId node : in.raft.forced->survivors) {
    if (in.cluster.FindMember(node) != nullptr) {
      force.survivors.push_back(node);
    }
  }
  Propose(in, out, std::move(force));
  out.waiting_for = "the forced quorum to begin";
  return true;
}

// An automatic failover would begin now, and find a node without an obstacle.
bool Coordinator::AnotherCanTakeOver(const In& in) const {
  const std::vector<NodeId>& voters = in.cluster.rule().voters;
  return in.cluster.appointment().settled && in.cluster.settings().automatic_failover &&
         CountFailoverAttempts(in.cluster, in.wall_us).blocked_until_us == 0 &&
         EnoughAnswer(in, /*without_primary=*/true) &&
         std::any_of(voters.begin(), voters.end(), [&in](NodeId voter) {
           const NodeReport* report = FreshReport(in, voter);
           return report != nullptr && Healthy(*report) && ObstacleOf(in, *report).empty() &&
                  WhyNotTarget(in.cluster, voter).empty();
         });
}

void Coordinator::AnswerResume(const In& in, Out& out) {
  const Appointment& app = in.cluster.appointment();
  const NodeReport* report = FreshReport(in, in.cluster.rule().primary);
  if (report != nullptr && report->wants_resume && report->boot != app.boot &&
      report->known_epoch == app.epoch && report->pledge_epoch <= app.epoch) {
    if (LacksOwnWal(in.cluster, in.peers, report->node,
                    {report->history.timeline, report->history.end})) {
      return;  // it finds that out too, and steps down
    }
    if (Obstructed(*report) && AnotherCanTakeOver(in)) {
      out.waiting_for = "a failover away from " + in.cluster.NameOf(report->node) + ": " +
                        report->readiness.obstacle;
      return;
    }
    Timeline floor = HighestReportedTimeline(in);
    if (!CanBegin(*report, floor)) {
      out.waiting_for = in.cluster.NameOf(report->node) + " has a history file of timeline " +
                        std::to_string(report->newest_timeline.value()) + ", too far ahead";
      return;
    }
    Propose(in, out, Resume{app.epoch, report->node, report->boot, floor, in.wall_us});
  }
}

}  // namespace pgquorum::failover
