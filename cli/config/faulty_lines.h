// Lines of a server's configuration that cannot take effect because of pgquorum.
#pragma once

#include <string>
#include <vector>

#include "base/status.h"
#include "cli/common/server.h"

namespace pgquorum::cli {

// Each text names the file, the line and the remedy.
struct FaultyLines {
  // Skips a line that is in order. `place` is FILE:LINE.
  void Check(const std::string& name, const std::string& place);

  std::vector<std::string> fatal;  // PostgreSQL does not start with them
  std::vector<std::string> ignored;
  std::vector<std::string> overridden;  // by pgquorum's block; known only from the files themselves
};

Result<FaultyLines> FindFaultyLines(const ServerDirectory& directory);

// An error that names the fatal lines; ok if there are none, or the files cannot be read.
Status CheckNoFatalLines(const ServerDirectory& directory);

}  // namespace pgquorum::cli
