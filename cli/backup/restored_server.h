// Turns a recovered directory into an ordinary server that does not act as its origin.
#pragma once

#include "cli/backup/replay.h"

namespace pgquorum::cli {

// `server` has recovered `place`, and is stopped.
Status MakeOrdinaryServer(const AuxiliaryServer& server, const RecoveryPlace& place);

// Whether PostgreSQL accepts the configuration of such a server on this machine.
Status CheckRestoredConfiguration(const Installation& installation, const fs::path& data);

}  // namespace pgquorum::cli
