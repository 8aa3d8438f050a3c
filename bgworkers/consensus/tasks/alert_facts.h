// The values of the alert subjects (monitoring/alerts/subjects.h), as this node sees them.
#pragma once

#include <string>

#include "bgworkers/consensus/registry.h"
#include "monitoring/alerts/subjects.h"

namespace pgquorum::consensus {

// What a node gossips for the subjects multimaster.*; empty unless it collects a site's figures.
inline constexpr char kSiteTopic[] = "alert sites";
std::string SiteGossip(failover::TimeNs now);
// The same for sharding.*; empty unless it coordinates shard groups.
inline constexpr char kShardingTopic[] = "alert sharding";
std::string ShardingGossip();

// With `judge_unheard`, a member that has never reported to this node counts as failed.
alerts::Observation Observe(const NodeState& state, bool has_quorum, bool judge_unheard);

}  // namespace pgquorum::consensus
