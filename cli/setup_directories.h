// The data, state and WAL directories of a node that is being set up. Each may be a mount point.
#pragma once

#include "base/status.h"
#include "cli/node_setup.h"
#include "cli/undo_log.h"

namespace pgquorum::cli {

// Missing or empty, apart from what a fresh volume holds: lost+found, or a volume for pg_wal.
bool IsUnusedDataDirectory(const fs::path& data);

// Refuses directories that are in use or cannot be created. Call it before BorrowAccount().
Status CheckDirectories(const SetupPlan& plan);

// Creates them for the server's account.
Status CreateDirectories(const SetupPlan& plan, UndoLog& undo);

// Runs initdb or pg_basebackup with the options for the data and WAL directories added. `what`
// completes "could not".
Status FillDataDirectory(const SetupPlan& plan, Command command, const std::string& what);

}  // namespace pgquorum::cli
