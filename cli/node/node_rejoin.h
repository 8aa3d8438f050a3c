// `node reinit` for this machine's node after it was removed, or shut out by a forced quorum.
#pragma once

#include <string>

#include "cli/grammar/verb.h"
#include "cluster/identity/identity.h"

namespace pgquorum::cli {

struct LocalNode {
  std::string data;
  std::string state;
  identity::NodeIdentity identity;
};

Result<LocalNode> ReadLocalNode(const std::string& data);

// Keeps its directories under other names, joins through `member`, and starts the server.
Result<Output> RejoinNode(const Arguments& arguments, Connection& member, const LocalNode& node);

}  // namespace pgquorum::cli
