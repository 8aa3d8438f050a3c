// Reads on a former primary that has no majority (docs/internals/failover-protocol.md).
#include <algorithm>

#include "cluster/failover/agent.h"
#include "cluster/failover/agent_context.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

// A failover may discard even acknowledged commits.
bool AcceptsLoss(const ClusterState& cluster) {
  const Settings& settings = cluster.settings();
  return settings.async() || (settings.multi_region() && !settings.sync_regions()) ||
         std::ranges::any_of(cluster.rules(), [](const Rule& rule) { return rule.async; });
}

}  // namespace

// A primary that restarts has as long to find its majority as one that has lost its lease.
bool Agent::MayBecomeReadable(const Context& c) const {
  const bool demoted = state_ == AgentState::kDemoting && c.mine && !c.facts.gate_open;
  const bool unanswered = state_ == AgentState::kResuming && c.facts.replay_settled &&
                          c.now - entered_at_ >= c.settings.demote_timeout;
  if (!(demoted || unanswered) || !c.app.settled || c.app.node != self_ || c.Broken() ||
      c.facts.history.timeline != c.app.timeline || c.facts.ordered_timeline != c.app.timeline ||
      !c.settings.FollowersServeReads()) {
    return false;
  }
  const bool confirmed =
      demoted && !AcceptsLoss(c.cluster) &&
      (c.facts.commits_in_flight == 0 || PGQUORUM_FAILOVER_BUG(kWaitersReadable));
  const bool indispensable = c.has_veto && c.cluster.members().size() == 2;
  return confirmed || indispensable || c.settings.allow_unconfirmed_reads;
}

void Agent::ActReads(const Context& c, std::vector<Action>& out) {
  const Timeline readable = c.facts.readable_timeline;
  if (readable != c.facts.history.timeline && MayBecomeReadable(c)) {
    out.push_back(MarkReadable{c.app.timeline});
    return;
  }
  if (!readable) {
    return;
  }
  // A later timeline that has settled contains what was read. A primary on the same one was not
  // demoted after all, and is about to commit more.
  if (state_ == AgentState::kPrimary || (c.current && c.app.settled && c.app.timeline > readable)) {
    out.push_back(MarkReadable{});
    return;
  }
  const bool idle = state_ == AgentState::kStarting || state_ == AgentState::kWaiting ||
                    state_ == AgentState::kResuming;
  if (idle && readable == c.facts.history.timeline && c.facts.pg == PgState::kStandby &&
      c.facts.replay_settled && !c.Broken() && c.cluster.pair().role != PairRole::kDeposed) {
    admitted_boot_ = c.facts.boot;
    if (c.facts.admission != Admission::kClients) {
      out.push_back(Admit{Admission::kClients});
    }
  }
}

}  // namespace pgquorum::failover
