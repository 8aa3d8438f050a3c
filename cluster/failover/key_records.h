// The members' public keys in the cluster state: one record for each member, named by its id
// (docs/design/0031-member-keys.md). A key is text without spaces.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cluster/failover/cluster_state.h"
#include "cluster/failover/commands.h"

namespace pgquorum::failover {

// False until every member can store records, and the first one has recorded its key.
bool HasKeyRecords(const ClusterState& cluster);

// Two during a rotation.
std::vector<std::string> RecordedKeys(const ClusterState& cluster, NodeId node);

// Fails if the record has changed since `cluster`.
PutRecord RecordKeys(const ClusterState& cluster, NodeId node,
                     const std::vector<std::string>& keys);

// What `self` should propose next. `own` is the key that it uses, and the one that it is about to.
// The Raft leader also removes the records of former members.
std::optional<PutRecord> NextKeyRecord(const ClusterState& cluster, NodeId self,
                                       const std::vector<std::string>& own, bool leader);

}  // namespace pgquorum::failover

#include "base/pure.h"
