// One error in postgresql.conf makes PostgreSQL ignore a whole reload, and a standby changes its
// upstream by a reload. While the consensus worker keeps the file below in the data directory, the
// two processes that this takes, itself and the startup process, read that file instead.
#pragma once

#include "pgcommon/pg.h"

extern "C" {
#include "utils/guc.h"
}

#include <unistd.h>

namespace pgquorum::pg {

inline constexpr char kFallbackConfigFile[] = "pgquorum.fallback.conf";

// What the next reload of this process should read. Safe in a signal handler.
inline char* ConfigFileToReload(char* regular) {
  return access(kFallbackConfigFile, R_OK) == 0 ? const_cast<char*>(kFallbackConfigFile) : regular;
}

}  // namespace pgquorum::pg
