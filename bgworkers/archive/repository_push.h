// Archives a file into the backup repository.
#pragma once

#include <string>

#include "base/status.h"
#include "pgcommon/archive_mailbox.h"

namespace pgquorum::archiver {

// `path` is relative to the data directory. Succeeds if the repository has the same file already.
Status PushToRepository(const shared::ArchiveTask& task, const std::string& path);

}  // namespace pgquorum::archiver
