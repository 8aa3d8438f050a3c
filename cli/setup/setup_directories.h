// The data, state and WAL directories of a node that is being set up. Each may be a mount point.
#pragma once

#include <functional>
#include "base/status.h"
#include "cli/setup/node_setup.h"
#include "cli/setup/undo_log.h"

namespace pgquorum::cli {

// Missing or empty, apart from what a fresh volume holds: lost+found, or a volume for pg_wal.
bool IsUnusedDataDirectory(const fs::path& data);

// Refuses directories that are in use or cannot be created. Call it before BorrowAccount().
Status CheckDirectories(const SetupPlan& plan);

// Creates them for the server's account.
Status CreateDirectories(const SetupPlan& plan, UndoLog& undo);

// Has `fill` write into an empty directory. Its second argument is where pg_wal must link to, if
// that is not empty. `what` completes "could not".
using DirectoryFiller = std::function<Status(const fs::path& target, const fs::path& wal)>;
Status FillDataDirectory(const SetupPlan& plan, const DirectoryFiller& fill,
                         const std::string& what);

// Runs initdb or pg_basebackup with the options for the data and WAL directories added.
Status FillDataDirectory(const SetupPlan& plan, Command command, const std::string& what);

}  // namespace pgquorum::cli
