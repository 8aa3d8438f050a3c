// A base backup with its WAL in one file, without a repository.
#pragma once

#include "cli/backup/pgbackrest.h"
#include "cli/server.h"
#include "cli/verb.h"

namespace pgquorum::cli {

// `pgquorum backup full --output FILE`
Result<Output> ExportBackup(const Arguments& arguments);

// Unpacks it into a directory. With an empty `data` it only reads and authenticates.
Status UnpackBackup(std::istream& file, uint64_t file_bytes, const Secrets& secrets,
                    const fs::path& data, const ProgressSink& progress);

}  // namespace pgquorum::cli
