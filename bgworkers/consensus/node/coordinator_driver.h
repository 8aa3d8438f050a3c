// What only the Raft leader does: the first entry of a cluster, and the turn of the failover
// coordinator. Its proposals are not repeated; the next turn makes them anew if they are needed.
#pragma once

#include <string>

#include "bgworkers/consensus/local_server.h"
#include "bgworkers/consensus/node/runtime.h"
#include "cluster/failover/coordinator.h"

namespace pgquorum::consensus {

class CoordinatorDriver {
 public:
  CoordinatorDriver(NodeRuntime& node, const LocalServer& server)
      : node_(node), server_(server), coordinator_(node.self()) {}

  void StepCoordinator(failover::TimeNs now);
  void RecordNewAddresses();
  failover::RaftView ViewRaft() const;

  // Of the last step.
  bool leads() const { return coordinated_term_ != 0; }
  const std::string& waiting_for() const { return waiting_for_; }  // for people
  failover::TimeNs due() const { return coordinator_due_; }

 private:
  void Bootstrap();
  void Propose(const failover::Command& command);
  void ChangeRaft(const failover::RaftChange& change);

  NodeRuntime& node_;
  const LocalServer& server_;
  failover::Coordinator coordinator_;
  uint64_t coordinated_term_ = 0;
  failover::TimeNs leader_since_ = 0;
  failover::TimeNs coordinator_due_ = 0;
  std::string waiting_for_;
  bool bootstrap_proposed_ = false;
};

}  // namespace pgquorum::consensus
