// What an administrator can order in a pair of clusters, as entries. Any node can plan them: they
// read nothing of `in.raft`.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "base/status.h"
#include "cluster/failover/coordinator.h"

namespace pgquorum::failover {

// On either cluster: both exchange their roles, without loss.
Result<ChangePair> PlanClusterSwitchover(const CoordinatorInputs& in);
// This cluster goes on with what it has.
Result<ChangePair> PlanForcedPromotion(const CoordinatorInputs& in);
// A deposed cluster gives up what its partner lacks, and follows it.
Result<ChangePair> PlanReinstatement(const CoordinatorInputs& in);
// The primary cluster may appoint a writer without its partner's answer.
Result<ChangePair> PlanResumption(const CoordinatorInputs& in);

Status CheckPaired(const ClusterState& cluster);
ChangePair UnchangedPair(const CoordinatorInputs& in);
// As far as this cluster can tell; empty if nothing is in the way.
std::string WhyNotSwitchClusters(const CoordinatorInputs& in);
// The partner answers, and has a writer or has offered its role.
bool PartnerIsActive(const CoordinatorInputs& in);

// The end of what a node has on disk of the history that its cluster follows.
Position ReceivedPosition(const ClusterState& cluster, const NodeReport& report);
// The voting members that answer and have received at least so much.
std::vector<NodeId> HoldersOf(const CoordinatorInputs& in, Position position);
// How many of them a switchover needs.
std::size_t PromotionQuorum(const ClusterState& cluster);

}  // namespace pgquorum::failover

#include "base/pure.h"
