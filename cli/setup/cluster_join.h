// The steps of `cluster join` that `dr init` takes too.
#pragma once

#include <string>

#include "cli/setup/node_setup.h"
#include "cluster/identity/peers.h"

namespace pgquorum::cli {

// The value of --token, where "-" is standard input; and that of --cluster-address.
Result<std::string> ReadToken(const std::string& option);
Result<identity::Endpoint> ParseClusterAddress(const std::string& option);

// Fills the data directory with the primary's data and configuration.
Status SetUpCopy(SetupPlan& plan, const identity::Peer& primary, UndoLog& undo);

}  // namespace pgquorum::cli
