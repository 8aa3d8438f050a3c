// What a joining node takes from the primary: its data and its configuration.
#pragma once

#include <optional>

#include "base/status.h"
#include "cli/config/config_carry.h"
#include "cli/setup/node_setup.h"
#include "cli/common/sql.h"
#include "cluster/identity/peers.h"

namespace pgquorum::cli {

// Both are missing if the primary does not tell: one of 0.1.0 may not.
struct SourceFacts {
  ReplayLimits limits;
  std::optional<SourceFiles> files;
};

// Below each of SetupPlan::tablespaces, during the copy.
inline constexpr char kStagedTablespace[] = "pgquorum-setup";

std::optional<SourceFiles> FetchFiles(Connection& connection);

// Takes kFileLocations out of the postgresql.auto.conf of another server.
Status RemoveFileLocations(const fs::path& auto_conf);

// Gives the primary some seconds to learn this node's key from its Raft log.
Status AwaitLogin(const SetupPlan& plan, const identity::Peer& primary);

// Fails if the primary has another major version.
Result<SourceFacts> AskSource(const SetupPlan& plan, const identity::Peer& primary);

// Takes a base backup into the data directory.
Status CopyData(const SetupPlan& plan, const identity::Peer& primary);

// Replaces the settings files of a restored data directory with those that the primary has now.
Status RefreshSettings(const SetupPlan& plan, const identity::Peer& primary);

// Puts the primary's configuration where the server of the copy `data` will read it.
Result<ServerDirectory> InstallConfiguration(const fs::path& data, const SourceFacts& source,
                                             UndoLog& undo);

// Whether a PostgreSQL server listens there. It does not log in.
bool PostgresAnswersAt(const identity::Endpoint& endpoint);

}  // namespace pgquorum::cli
