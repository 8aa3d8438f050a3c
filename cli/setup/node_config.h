// What pgquorum needs of a server's configuration: a managed block in postgresql.conf, pg_hba.conf
// and pg_ident.conf. Everything that changes is named to the user.
#pragma once

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "base/status.h"
#include "cli/common/server.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {

// The role of streaming, base backups and rewinds: not a superuser, comes in by node certificate
// only.
inline constexpr char kReplicatorRole[] = "pgquorum_replicator";
// The database that pgquorum's own connections use (pg_rewind needs one).
inline constexpr char kServiceDatabase[] = "postgres";

struct NodePlan {
  identity::Endpoint listen;
  fs::path state;
  // Empty: what the server would use anyway.
  std::string socket_directory;
  bool checksums = false;
  bool witness = false;
  bool carried = false;  // the files are another machine's, and so are the addresses in them
  std::vector<std::pair<std::string, std::string>> settings;  // the user's; names in lower case
  std::vector<std::string> hba_lines;  // the user's own, for the top of pg_hba.conf
  ReplayLimits primary_limits;         // of a standby: its own must not be lower
};

// The new text of every file that has to change.
using FileEdits = std::map<fs::path, std::string>;

// Adds the three blocks and takes out lines that would win over them. Prints a line for each
// change, and writes nothing.
Result<FileEdits> PlanConfiguration(const ServerDirectory& directory, const NodePlan& plan);

}  // namespace pgquorum::cli
