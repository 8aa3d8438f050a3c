#include "cluster/fencing/fencer.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "base/random.h"
#include "cluster/failover/node_records.h"

#include "base/pure.h"

namespace pgquorum::fencing {

using failover::ClusterState;
using failover::Fence;
using failover::NodeId;

namespace {

constexpr failover::TimeNs kRepeatPause = 1000 * failover::kMs;
// How often a primary with an unusable watchdog tries to switch over.
constexpr int64_t kSwitchoverPeriodUs = 30'000'000;
constexpr std::string_view kLeftOn =
    "its power was left on: no member saw it fail, so it may have been shut down cleanly";

uint64_t FenceVersion(const ClusterState& cluster, NodeId node) {
  const failover::Record* record =
      cluster.records().Find(failover::kFenceSpace, failover::NodeKey(node));
  return record == nullptr ? 0 : record->version;
}

bool AwaitsPowerOff(const ClusterState& cluster, NodeId node) {
  const std::optional<Fence> fence = FindFence(cluster, node);
  return fence && fence->power && !fence->verified() && !fence->failed &&
         cluster.FindMember(node) != nullptr && !Leads(cluster, node);
}

// Every leader derives the same id, and so finds the outcome of its predecessor's request.
failover::RequestId RequestIdFor(const ClusterState& cluster, uint64_t cause) {
  return failover::RequestId(Random(Random(cause).Next() + cluster.highest_epoch().number).Next());
}

NodeId StandbyWithWatchdog(const ClusterView& view) {
  for (const NodeId voter : view.cluster.rule().voters) {
    if (view.Answering(voter) != nullptr && FindWatchdog(view.cluster, voter) &&
        WhyBarred(view.cluster, voter).empty() && WhyExcluded(view.cluster, voter).empty()) {
      return voter;
    }
  }
  return {};
}

bool NeedsDeparture(const ClusterState& cluster, NodeId node) {
  const bool revoked = cluster.recruiting() && cluster.recruiting()->from == node;
  return (revoked || IsFenced(cluster, node)) &&
         RecordedDeparture(cluster, node) != failover::Departure::kUnseen;
}

std::string PauseOf(NodeId node) {
  return "attempt " + failover::NodeKey(node);
}

}  // namespace

FencerOutput Fencer::Step(const FencerInputs& in) {
  if (in.term != term_) {
    *this = Fencer(self_);
    term_ = in.term;
  }
  FencerOutput out;
  std::erase_if(paused_until_, [&](const auto& pause) { return pause.second <= in.view.now; });
  RecordDeparture(in, out);
  if (in.term == 0) {
    return out;
  }
  const ClusterState& cluster = in.view.cluster;
  std::erase_if(attempts_, [&](const auto& attempt) {
    return attempt.second.claim != FenceVersion(cluster, attempt.first) ||
           !AwaitsPowerOff(cluster, attempt.first);
  });
  RemoveBarredPrimary(in, out);
  HandOver(in, out);
  for (const auto& [id, member] : cluster.members()) {
    if (!ReviseFence(in, id, out) && id != self_ && AwaitsPowerOff(cluster, id)) {
      PowerOff(in, id, out);
    }
  }
  RemoveUnusedRecords(in, out);
  return out;
}

void Fencer::RecordDeparture(const In& in, Out& out) {
  const ClusterState& cluster = in.view.cluster;
  if (!cluster.recruiting() || cluster.recruiting()->from == self_) {
    return;
  }
  const bool answers = in.view.Answering(cluster.recruiting()->from) != nullptr;
  if (const auto put = PutDeparture(cluster, in.view.peers, answers)) {
    Propose(in, out, {*put});
  }
}

// A failover's fence that may not cut the power goes when the failover no longer waits for the
// node, and is tried again when a member reports the failure late. True if either is proposed.
bool Fencer::ReviseFence(const In& in, NodeId node, Out& out) {
  const ClusterState& cluster = in.view.cluster;
  std::optional<Fence> fence = FindFence(cluster, node);
  if (!fence || !fence->power || fence->verified()) {
    return false;
  }
  const bool awaited = cluster.recruiting() && cluster.recruiting()->from == node &&
                       !OldPrimaryStopped(cluster, in.view.peers);
  if (!MayCutPower(cluster, node) && !awaited) {
    attempts_.erase(node);
    Propose(in, out,
            {PutFence(cluster, node, std::nullopt),
             {cluster.NameOf(node), FenceState(cluster, node), "lifted: it was not seen to fail"}});
    return true;
  }
  if (MayCutPower(cluster, node) && fence->failed && fence->error == kLeftOn) {
    fence->failed = false;
    fence->attempts = 0;
    fence->error.clear();
    Propose(in, out, {PutFence(cluster, node, fence)});
    return true;
  }
  return false;
}

// A switchover comes first, because it loses nothing. A fenced primary goes even if that is
// refused; one that only lacks its watchdog stays until a standby has one.
void Fencer::RemoveBarredPrimary(const In& in, Out& out) {
  const ClusterState& cluster = in.view.cluster;
  const NodeId primary = cluster.rule().primary;
  if (cluster.recruiting() || WhyBarred(cluster, primary).empty()) {
    return;
  }
  failover::Revoke revoke;
  revoke.current = cluster.highest_epoch();
  revoke.reason = failover::Reason::kAppointmentStuck;
  revoke.outage_began_us = in.wall_us;
  revoke.now_us = in.wall_us;
  if (!cluster.appointment().settled) {
    return Propose(in, out, {revoke});
  }
  if (cluster.PendingRequest() != nullptr) {
    return;
  }
  const bool fenced = IsFenced(cluster, primary);
  failover::RequestFailover request;
  request.id =
      RequestIdFor(cluster, fenced ? FenceVersion(cluster, primary)
                                   : static_cast<uint64_t>(in.wall_us / kSwitchoverPeriodUs));
  request.target = fenced ? NodeId() : StandbyWithWatchdog(in.view);
  request.requested_by = "pgquorum";
  request.now_us = in.wall_us;
  const bool tried = cluster.FindRequest(request.id) != nullptr;
  if (!tried && (fenced || request.target)) {
    Propose(in, out, {request});
  } else if (fenced) {
    revoke.reason = in.view.Answering(primary) != nullptr ? failover::Reason::kForced
                                                          : failover::Reason::kHeartbeatsMissed;
    Propose(in, out, {revoke});
  }
}

// A fenced node decides nothing for the others, and cannot verify its own power.
void Fencer::HandOver(const In& in, Out& out) {
  const ClusterState& cluster = in.view.cluster;
  if (!IsFenced(cluster, self_) || Leads(cluster, self_) || !Due(in, "hand over")) {
    return;
  }
  const auto rank = [&](NodeId node) {
    return std::pair(Leads(cluster, node), cluster.FindMember(node)->data());
  };
  for (const auto& [id, member] : cluster.members()) {
    if (member.info.voting && !IsFenced(cluster, id) && in.view.Answering(id) != nullptr &&
        (!out.hand_over || rank(id) > rank(out.hand_over))) {
      out.hand_over = id;
    }
  }
}

void Fencer::PowerOff(const In& in, NodeId node, Out& out) {
  const ClusterState& cluster = in.view.cluster;
  Fence fence = FindFence(cluster, node).value_or(Fence());
  out.busy = true;
  if (const auto attempt = attempts_.find(node); attempt != attempts_.end()) {
    Advance(in, node, attempt->second, out);
    if (attempt->second.phase == Phase::kEnded) {
      fence.error = attempt->second.error;
      fence.failed =
          fence.error == kLeftOn || fence.attempts >= cluster.settings().fencing_attempts;
      Conclude(in, node, fence, out);
    }
  } else if (!FindAgent(cluster, node)) {
    fence.error = "no fence agent is set for the node";
    fence.failed = true;
    Conclude(in, node, fence, out);
  } else if (fence.claim_term == in.term) {
    const bool may_cut = MayCutPower(cluster, node);
    attempts_[node].claim = FenceVersion(cluster, node);
    attempts_[node].phase = may_cut ? Phase::kOff : Phase::kLook;
    out.calls[node] = may_cut ? AgentAction::kOff : AgentAction::kStatus;
  } else if (!paused_until_.contains(PauseOf(node))) {
    // The claim commits only if this node still leads and the fence still stands. An attempt that
    // an earlier leader did not finish is taken over, not counted again.
    fence.attempts += fence.claim_term == 0 ? 1 : 0;
    fence.claim_term = in.term;
    Propose(in, out, {PutFence(cluster, node, fence)});
  }
}

void Fencer::Advance(const In& in, NodeId node, Attempt& attempt, Out& out) {
  const auto end = [&attempt](std::string error) {
    attempt.phase = Phase::kEnded;
    attempt.error = std::move(error);
  };
  const auto found = in.results.find(node);
  const AgentResult* result = found == in.results.end() ? nullptr : &found->second;
  if (attempt.phase == Phase::kLook && result != nullptr) {
    if (result->exit_code != kPowerIsOff) {
      return end(result->exit_code == kPowerIsOn ? std::string(kLeftOn)
                                                 : "action status: " + result->text);
    }
    // A shell or an interpreter that cannot run the agent also exits with 2, but never with 0.
    attempt.phase = Phase::kOff;
    out.calls[node] = AgentAction::kOff;
  } else if (attempt.phase == Phase::kOff && result != nullptr) {
    if (result->exit_code != 0) {
      return end("action off: " + result->text);
    }
    attempt.phase = Phase::kStatus;
    out.calls[node] = AgentAction::kStatus;
  } else if (attempt.phase == Phase::kStatus && result != nullptr) {
    if (result->exit_code != kPowerIsOff) {
      return end(result->exit_code == kPowerIsOn ? "the agent reports that the power is still on"
                                                 : "action status: " + result->text);
    }
    attempt.phase = Phase::kSilence;
    attempt.off_since = in.view.now;
  }
  if (attempt.phase != Phase::kSilence) {
    return;
  }
  if (in.view.Answering(node) == nullptr) {
    end("");
  } else if (in.view.peers.at(node).received_at >
             attempt.off_since + in.view.cluster.settings().failure_timeout) {
    end("the agent reports that the power is off, but the node still answers");
  }
}

// Records the end of an attempt. `fence.error` is empty if it succeeded.
void Fencer::Conclude(const In& in, NodeId node, Fence fence, Out& out) {
  const ClusterState& cluster = in.view.cluster;
  fence.claim_term = 0;
  fence.error.resize(std::min(fence.error.size(), failover::kMaxFenceText));
  failover::Change change{cluster.NameOf(node), "pending", "failed: " + fence.error};
  if (fence.error.empty()) {
    fence.failed = false;
    fence.verified_us = in.wall_us;
    fence.verified_by = cluster.NameOf(self_);
    change.new_value = "powered off";
  } else if (!fence.failed) {
    paused_until_[PauseOf(node)] = in.view.now + kRepeatPause;
    change = {};
  }
  Propose(in, out, {PutFence(cluster, node, fence), change});
}

void Fencer::RemoveUnusedRecords(const In& in, Out& out) {
  const ClusterState& cluster = in.view.cluster;
  for (const std::string space :
       {failover::kFenceSpace, failover::kWatchdogSpace, failover::kDepartureSpace, kAgentSpace,
        failover::kMissingModuleSpace}) {
    for (const auto& [key, record] : cluster.records().InSpace(space)) {
      const auto owns = [&, &key = key](const auto& member) {
        return failover::NodeKey(member.first) == key &&
               (space != failover::kDepartureSpace || NeedsDeparture(cluster, member.first));
      };
      if (std::ranges::none_of(cluster.members(), owns)) {
        Propose(in, out, {failover::PutRecord{space, key, "", record.version, std::nullopt}});
      }
    }
  }
}

void Fencer::Propose(const In& in, Out& out, Out::Proposal proposal) {
  const auto* put = std::get_if<failover::PutRecord>(&proposal.command);
  const uint64_t version = put != nullptr ? put->expected_version.value_or(0) : 0;
  out.busy = true;
  if (Due(in, ToString(proposal.command) + " " + std::to_string(version))) {
    out.proposals.push_back(std::move(proposal));
  }
}

bool Fencer::Due(const In& in, const std::string& name) {
  return paused_until_.emplace(name, in.view.now + kRepeatPause).second;
}

}  // namespace pgquorum::fencing
