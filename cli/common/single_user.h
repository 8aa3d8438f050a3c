// SQL on a stopped server, in single-user mode.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"
#include "cli/common/server.h"

namespace pgquorum::cli {

// Sets every parameter that its statements depend on, whatever the configuration says. Defaults of
// databases and roles do not apply in this mode.
struct SingleUser {
  Installation installation;
  ServerDirectory directory;
  // Used instead of the configured values. A run writes its limits to the WAL, and higher ones
  // would stop the replay of the server's standbys.
  ReplayLimits limits;

  // Each statement is one line. The first error ends the run; a missing database is 3D000.
  Status Run(const std::string& database, const std::vector<std::string>& statements) const;
  // The rows of a query with one column, in the text format of COPY.
  Result<std::vector<std::string>> Query(const std::string& database,
                                         const std::string& query) const;
};

}  // namespace pgquorum::cli
