// A server's settings as it would read them: postgresql.conf, then postgresql.auto.conf, each with
// its includes.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "cli/config/config_file.h"
#include "cli/common/server.h"

namespace pgquorum::cli {

struct Assignment {
  fs::path file;
  ConfigLine line;
  bool from_auto_conf = false;  // it is read after pgquorum's block, and wins over it
};

struct Configuration {
  // A missing postgresql.conf counts as empty. The cluster's pgquorum.conf is left out.
  static Result<Configuration> Load(const ServerDirectory& directory);

  // Of postgresql.conf in that directory, whatever can be read of it and of its includes.
  static Configuration LoadReadable(const fs::path& config_directory);

  // Of the last assignment. `name` is in lower case.
  std::optional<std::string> Value(const std::string& name) const;

  std::vector<Assignment> assignments;  // in the order of reading
};

// The text of a configuration file; empty if there is no such file.
Result<std::string> ReadConfigFile(const fs::path& file);

}  // namespace pgquorum::cli
