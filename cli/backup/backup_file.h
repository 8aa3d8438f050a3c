// A base backup with its WAL in one file, without a repository.
#pragma once

#include <optional>

#include "cli/backup/pgbackrest.h"
#include "cli/common/server.h"
#include "cli/grammar/verb.h"

namespace pgquorum::cli {

// `pgquorum backup … --output FILE`. With a `base`, only the blocks that changed since that file.
Result<Output> ExportBackup(const Arguments& arguments, const std::optional<std::string>& base);

}  // namespace pgquorum::cli
