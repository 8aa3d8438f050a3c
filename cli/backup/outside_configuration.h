// pgBackRest copies only the data directory, so configuration files elsewhere get a copy in it.
#pragma once

#include <string>

#include "base/status.h"
#include "cli/common/files.h"

namespace pgquorum::cli {

// Has the files under their full paths.
inline constexpr char kOutsideConfiguration[] = "pgquorum_configuration";

// On the machine of the server of `conninfo`. Replaces an earlier copy.
Status StageOutsideConfiguration(const std::string& conninfo, const fs::path& data);

}  // namespace pgquorum::cli
