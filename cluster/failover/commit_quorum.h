// Which standbys commits should wait for, and the safe steps from one rule to another.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "cluster/failover/cluster_state.h"

namespace pgquorum::failover {

// A standby that is in V, or is fit to enter it.
struct QuorumCandidate {
  NodeId node;
  bool lost = false;        // it is in V, and should leave
  bool responsive = false;  // it streams from the primary now, and takes what is sent
  bool stalled = false;     // it is silent, or has had its time to become responsive
};

// V, n and S as they should be; g is n.
struct QuorumTarget {
  std::vector<NodeId> voters;  // sorted, with the primary
  uint32_t n = 0;
  std::vector<NodeId> sync;  // sorted; at least n of the voters, and none if n is zero
};

// A follower with data that may be in V, and stays.
bool IsVotingStandby(const ClusterState& cluster, const Member& member);

// A follower that its tags keep out of V, unless minimum_acks cannot be met without it.
bool IsReserve(const ClusterState& cluster, NodeId node);

// The same by its tags, or because it is drained or in an asynchronous region as seen from
// `primary`.
bool IsReserveOf(const ClusterState& cluster, NodeId primary, NodeId node);

// The standbys that can be in the V of an appointment, by order of choice.
struct Appointable {
  std::vector<NodeId> regular;
  std::vector<NodeId> reserves;
  std::vector<NodeId> to_repair;  // the last choice first
};

// With synchronous regions, leaves out those in the region of `primary`, unless it may and must
// do with them.
void KeepRemoteStandbys(const ClusterState& cluster, NodeId primary, Appointable& standbys);

// pgquorum.preferred_standbys names it.
bool IsPreferred(const ClusterState& cluster, NodeId node);

QuorumTarget ChooseQuorum(const ClusterState& cluster, std::vector<QuorumCandidate> candidates);

// Refuses a standby that V could not let go: minimum_acks keeps it there until another replaces it.
Status CheckRemoval(const ClusterState& cluster, NodeId node);

// The next safe step from `rule` towards `target`, or nothing when it is there or the list must be
// confirmed first. The order is the point: V grows and n falls in the entry that changes the list;
// V shrinks and n rises only after the list is in force everywhere.
std::optional<ChangeRule> NextRule(const Rule& rule, const QuorumTarget& target, bool confirmed);

}  // namespace pgquorum::failover

#include "base/pure.h"
