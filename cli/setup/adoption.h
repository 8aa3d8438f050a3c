// Whether an existing server can become a node, and what it would lose.
#pragma once

#include "base/status.h"
#include "cli/common/server.h"

namespace pgquorum::cli {

struct ExistingServer {
  ServerDirectory directory;
  ControlData control;
};

// Checks the version and the configuration, and warns of replication slots that would hold WAL.
// Call it as the server's account.
Result<ExistingServer> OpenExistingServer(const Installation& installation, const fs::path& data);

Status CheckStopped(const fs::path& data);
// `running`: its control file cannot show a clean shutdown yet.
Status CheckIsPrimary(const ExistingServer& server, bool running);
Status CheckIsStandby(const ExistingServer& server);

// A member starts in recovery, which empties unlogged tables. Refuses a server that has data in
// any, or warns if `accepted`. With `may_start` the server runs in single-user mode to find their
// names; otherwise their files are named.
Status CheckUnloggedTables(const Installation& installation, const ExistingServer& server,
                           bool accepted, bool may_start);

}  // namespace pgquorum::cli
