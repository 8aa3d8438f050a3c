// Ends the connections that a node still has to this server when it is removed from the cluster,
// or one of its keys is. New ones are refused at login (extension/member/admission.h).
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <utility>

#include "base/status.h"
#include "cluster/failover/cluster_state.h"
#include "cluster/identity/member_keys.h"

namespace pgquorum::consensus {

class RemovedMembers {
 public:
  // Acts on the members and keys that have gone since the last successful call. Call it at every
  // turn: a successor under the same name must not have connected yet.
  Status Disconnect(const failover::ClusterState& cluster,
                    const std::optional<identity::MemberKeys>& keys);

 private:
  std::map<failover::NodeId, identity::KeyedMember> known_;
  std::pair<uint64_t, uint64_t> seen_;  // Raft indexes of the cluster state and of the key list
};

}  // namespace pgquorum::consensus
