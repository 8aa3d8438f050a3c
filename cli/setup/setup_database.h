// What a cluster needs in the database: the replicator role and the extension.
#pragma once

#include "base/status.h"
#include "cli/common/single_user.h"
#include "cli/setup/undo_log.h"

namespace pgquorum::cli {

// Creates them in one transaction, which also checks pg_hba.conf. The server is a stopped primary
// whose configuration is a member's.
Status PrepareDatabase(const SingleUser& server);

// The same for a server that somebody has used: creates the service database if it was dropped, and
// notes how to remove what is new.
Status PrepareAdoptedDatabase(const SingleUser& server, UndoLog& undo);

}  // namespace pgquorum::cli
