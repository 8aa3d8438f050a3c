// pgBackRest copies only the data directory, so configuration files elsewhere get a copy in it.
#pragma once

#include <string>

#include "base/status.h"
#include "cli/common/files.h"

namespace pgquorum::cli {

// Has the files under their full paths.
inline constexpr char kOutsideConfiguration[] = "pgquorum_configuration";
// The same after a restore, where the next backup does not replace it.
inline constexpr char kRestoredConfiguration[] = "pgquorum_configuration.restored";

// In that folder: the origin's data_directory, and a line for each file. The first line of
// config_file, hba_file and ident_file is the file itself, and the others are included.
inline constexpr char kConfigurationIndex[] = "index";

// On the machine of the server of `conninfo`. Replaces an earlier copy.
Status StageOutsideConfiguration(const std::string& conninfo, const fs::path& data);

// Moves all configuration into a restored directory, so that it names no file of its origin.
Status LocalizeConfiguration(const fs::path& data);

}  // namespace pgquorum::cli
