// The running member that a major upgrade replaces, and whether it can be upgraded.
#pragma once

#include "cli/node/node_rejoin.h"
#include "cli/setup/node_setup.h"
#include "cluster/failover/cluster_state.h"

namespace pgquorum::cli {

struct OldNode {
  // Becomes the server's account.
  static Result<OldNode> Open(const std::string& data);

  // As the server has it now; empty if there is no such setting.
  std::string Setting(const std::string& name) const;
  // Locations by OID.
  std::map<std::string, std::string> Tablespaces() const;
  Result<failover::ClusterState> ExportState();

  LocalNode node;
  ServerDirectory directory;
  Connection connection;
  // With "bindir", and "superuser" for the one that initdb made.
  std::map<std::string, std::string> settings;
};

// What every node checks. Changes nothing.
Status CheckNodeUpgrade(const OldNode& old, const SetupPlan& plan, int version);
// The node is the primary, and no change of primary is under way or scheduled.
Status CheckKeepsPrimary(const OldNode& old, const failover::ClusterState& cluster);
// What the primary checks for the whole cluster, besides pg_upgrade --check.
Status CheckClusterUpgrade(OldNode& old, const failover::ClusterState& cluster);

// What a server of `version`, or an unfinished copy of one, has in the node's tablespaces.
std::vector<fs::path> TablespaceFilesOf(const OldNode& old, int version);

}  // namespace pgquorum::cli
