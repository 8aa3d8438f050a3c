// Internal to the agent: what its rules look at, worked out once per step.
#pragma once

#include "cluster/failover/agent.h"
#include "cluster/failover/bug.h"

namespace pgquorum::failover {

// How this node's WAL relates to the appointed primary's history.
enum class Fit : uint8_t {
  kUnknown,       // the primary has not reported its promotion yet, or replay is not settled here
  kContained,     // can stream
  kDiverged,      // has WAL that the primary has not: rewind
  kIncompatible,  // a timeline id was used twice, or nothing in common: re-clone
};

struct Agent::Context {
  explicit Context(const AgentInputs& in)
      : cluster(in.cluster),
        facts(in.facts),
        peers(in.peers),
        now(in.now),
        lease_deadline(in.lease_deadline),
        current(in.current),
        has_veto(in.has_veto),
        has_archive(in.has_archive),
        settings(in.cluster.settings()),
        app(in.cluster.appointment()),
        recruiting(in.cluster.recruiting() ? &*in.cluster.recruiting() : nullptr) {}

  const ClusterState& cluster;
  const LocalFacts& facts;
  const PeerViews& peers;
  TimeNs now;
  TimeNs lease_deadline;
  bool current;
  bool has_veto;
  bool has_archive;
  const Settings& settings;
  const Appointment& app;
  const Recruiting* recruiting;

  // The appointment names this node and this start of it, and nothing supersedes it.
  bool mine = false;
  // This node is the primary of the rule, restarted: it may ask for resume.
  bool resumable = false;
  bool must_pledge = false;
  bool fenced = false;        // it takes no WAL
  bool reinitialize = false;  // an administrator wants this node's data replaced
  bool reverted = false;      // others know that this node has had more than it has
  bool member = false;        // of the applied state
  // The appointed primary (another node), promoted on the assigned timeline by the named start.
  const NodeReport* primary = nullptr;
  Fit fit = Fit::kUnknown;
  bool fits_early = false;  // can stream from the appointed node while that is being promoted
  const FailoverRequest* draining = nullptr;  // switchover away from this node
  NodeId source;                              // whom to stream from as a follower
  Position position;                          // what counts of the local history

  bool Following(NodeId node, Timeline timeline) const {
    return facts.upstream == node && facts.upstream_timeline == timeline;
  }
  bool Stopped() const {
    return !facts.upstream && !facts.receiver_running && !facts.replays_archive;
  }
  bool Broken() const {
    return (facts.repair_running || facts.repair_interrupted || facts.restored || reverted) &&
           !PGQUORUM_FAILOVER_BUG(kRepairInSet);
  }
  bool LeaseValid() const { return lease_deadline > now; }
};

// The local history without a timeline that was begun by hand, cut to assigned timelines.
Position EffectivePosition(const ClusterState& cluster, const LocalFacts& facts);

}  // namespace pgquorum::failover

#include "base/pure.h"
