// The node that archives and schedules backups: the primary, or in a standby cluster a data node
// that a record names (docs/design/0049-backup.md).
#pragma once

#include <optional>
#include <string>

#include "bgworkers/consensus/registry.h"

namespace pgquorum::consensus {

// Zero if there is none.
failover::NodeId BackupLeader(const failover::ClusterState& cluster);

// This node is that one, and on the settled timeline.
bool LeadsBackups(const NodeState& state);

// This node's claim, in a standby cluster whose leader does not follow the primary while it does.
std::optional<failover::PutRecord> ClaimBackupLead(const NodeState& state);

// A standby cluster archives no further than this, if the other one's archive_command has yet to
// get the rest: after a promotion its own must.
std::optional<failover::Lsn> StandbyArchiveLimit(const NodeState& state);

// Why the archive of a cluster that is not the primary one stands still; empty if it does not.
std::string WhyStandbyArchiveWaits(const NodeState& state);

}  // namespace pgquorum::consensus
