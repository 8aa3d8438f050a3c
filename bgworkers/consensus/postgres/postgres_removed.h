// Ends the connections that a node still has to this server when it is removed from the cluster,
// or one of its keys is. New ones are refused at login (extension/hooks/admission.h).
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"
#include "cluster/identity/member_keys.h"

namespace pgquorum::consensus {

class RemovedMembers {
 public:
  // Acts on the members and keys that have gone since the last successful call.
  Status Disconnect(const failover::ClusterState& cluster,
                    const std::optional<identity::MemberKeys>& keys);

 private:
  std::set<std::string> known_;
  std::vector<identity::KeyedMember> known_keys_;
};

}  // namespace pgquorum::consensus
