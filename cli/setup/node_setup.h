// The steps that `node init` and `cluster join` share: from checked arguments to a member.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"
#include "cli/setup/node_config.h"
#include "cli/common/process.h"
#include "cli/common/server.h"
#include "cli/setup/setup_options.h"
#include "cli/setup/undo_log.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {

struct SetupPlan {
  Installation installation;
  Account account;  // of the server
  fs::path data;
  fs::path state;
  fs::path wal;           // empty: in the data directory
  bool adopting = false;  // the data directory is in use, and its content is kept
  // By OID: locations that hold another major version's files, which get the copy beside them.
  std::map<std::string, std::string> tablespaces;
  // Both are filled in as the setup goes on.
  NodePlan config;
  identity::NodeIdentity node;
};

// Checks names, addresses and the form of --set and --hba. Nothing is touched.
Result<SetupPlan> PlanSetup(const SetupOptions& options);
// The same, with the identity of a new cluster.
Result<SetupPlan> PlanFirstNode(const SetupOptions& options, const std::string& cluster);

// A new server with a member's configuration and database; `more` goes to initdb's command line.
Status CreateServer(SetupPlan& plan, const std::vector<std::string>& more, UndoLog& undo);

Status WriteConfiguration(const FileEdits& edits, UndoLog& undo);

// Writes identity, marker and the copies of the node's files: the last step, from here on the
// directory starts as a member.
Status MakeMember(const SetupPlan& plan, UndoLog& undo);

}  // namespace pgquorum::cli
