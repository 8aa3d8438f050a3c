#include "cluster/failover/agent_source.h"

#include <algorithm>

#include "cluster/failover/agent.h"
#include "cluster/failover/bug.h"
#include "cluster/failover/topology.h"

#include "base/pure.h"

namespace pgquorum::failover {
namespace {

constexpr TimeNs kFirstSourceRetry = 5000 * kMs;
constexpr TimeNs kLongestSourceRetry = 300'000 * kMs;

}  // namespace

NodeId SourceChooser::Choose(const AgentInputs& in, NodeId self, NodeId present) {
  const NodeId primary = in.cluster.appointment().node;
  if (present && in.cluster.recruiting()) {
    return present;  // the next appointment ends it anyway
  }
  const NodeId wanted = CascadeSource(in.cluster, self);
  if (wanted != wanted_) {
    *this = SourceChooser();
    wanted_ = wanted;
  }
  // Only a direct connection acknowledges commits.
  const bool counts = in.cluster.IsVoterOfAnyRule(self) && !PGQUORUM_FAILOVER_BUG(kCascadeAsVoter);
  if (!wanted || counts || in.now < retry_at_) {
    return primary;
  }
  if (present != wanted) {
    starving_since_ = 0;
    return CanBeSource(in.cluster, in.peers, wanted, in.now) ? wanted : primary;
  }
  if (PGQUORUM_FAILOVER_BUG(kNoSourceFallback)) {
    return wanted;
  }
  if (Starves(in)) {
    retry_pause_ = std::clamp(2 * retry_pause_, kFirstSourceRetry, kLongestSourceRetry);
    retry_at_ = in.now + retry_pause_;
    return primary;
  }
  return CanBeSource(in.cluster, in.peers, wanted, in.now) ? wanted : primary;
}

// A source can look well in its reports and still be of no use: its port is blocked, its own
// stream hangs, or it has removed the WAL that this node needs.
bool SourceChooser::Starves(const AgentInputs& in) {
  const LocalFacts& facts = in.facts;
  const Lsn reached = std::max(facts.receive_lsn, facts.history.end);
  const auto primary = in.peers.find(in.cluster.appointment().node);
  const bool behind = primary != in.peers.end() && primary->second.report &&
                      primary->second.report->history.end > reached;
  const bool connected = facts.receiver_running && !facts.readiness.receiver_connecting;
  // PostgreSQL starts no receiver before replay has used up the local WAL.
  const bool excused =
      !facts.receiver_running && (facts.readiness.replay_delayed || facts.readiness.replay_paused);
  const bool advanced = reached != reached_;
  reached_ = reached;
  if (advanced || excused || (connected && !behind)) {
    retry_pause_ = connected && !behind ? 0 : retry_pause_;
    starving_since_ = 0;
    return false;
  }
  if (starving_since_ == 0) {
    starving_since_ = in.now;
  }
  return in.now - starving_since_ >= 2 * in.cluster.settings().failure_timeout;
}

}  // namespace pgquorum::failover
