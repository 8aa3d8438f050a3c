// What an administrator can do about a cluster without a primary (docs/operate/failover.md,
// "Without a primary"). Any node can tell, from the applied state and the reports. No step gives up
// a commit.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "cluster/failover/coordinator.h"

namespace pgquorum::consensus {

// The gossip topic of CoordinatorOutput::waiting_for.
inline constexpr char kWaitingTopic[] = "waiting";

struct WayOutStep {
  std::string problem;
  std::string action;
  std::string command;  // for a shell; empty if there is none
};

// Empty exactly when a primary serves, or the cluster is the standby of another. `waiting_for` is
// the Raft leader's word, if this node has it. Reads nothing of `in.raft`.
std::vector<WayOutStep> FindWayOut(const failover::CoordinatorInputs& in, bool has_quorum,
                                   std::string_view waiting_for);

}  // namespace pgquorum::consensus

#include "base/pure.h"
