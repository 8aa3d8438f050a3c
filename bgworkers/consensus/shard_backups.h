// What the backups of a coordinator's shard groups mean for its own status.
#pragma once

#include <string>

#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {

// From a coordinator's primary to its standby cluster, which cannot ask the groups: the LSN of the
// last scheduled restore point and, in a second line, the verdict.
inline constexpr char kShardBackupsTopic[] = "shard_backups";

struct ShardBackups {
  std::string problem;
  bool starting = false;  // no common restore point is archived yet
};

// As the leader of the backups has last recorded it.
ShardBackups JudgeShardBackups(const NodeState& state);

// Lists or unlists a scheduled restore point. These would soon push all else out of the audit log.
bool IsScheduledPointWrite(const failover::Command& command, const failover::ClusterState& cluster);

}  // namespace pgquorum::consensus
