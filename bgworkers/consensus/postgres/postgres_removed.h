// Ends the connections that a node still has to this server when it is removed from the cluster.
// New ones are refused at login (extension/hooks/admission.h).
#pragma once

#include <set>
#include <string>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"

namespace pgquorum::consensus {

class RemovedMembers {
 public:
  // Acts on the members that have gone since the last successful call.
  Status Disconnect(const failover::ClusterState& cluster);

 private:
  std::set<std::string> known_;
};

}  // namespace pgquorum::consensus
