// The databases of a running server that have the extension.
#pragma once

#include <functional>
#include <string>

#include "cli/common/sql.h"

namespace pgquorum::cli {

using DatabaseVisitor = std::function<Status(const std::string& name, Connection&)>;

// As the account of the server in `data`. The first error ends it.
Status ForEachDatabase(const std::string& data, const DatabaseVisitor& visit);
// Only those that have shard groups. A copy made with TEMPLATE has none until it adopts them.
Status ForEachCoordinator(const std::string& data, const DatabaseVisitor& visit);

}  // namespace pgquorum::cli
