// Keeps a member's data directory from starting as a writer when the library is not loaded. Two
// measures, because each covers the other's gap:
//
// - A line in pgquorum.conf that only a server with the library accepts. It is there at every
//   instant, but has no effect once postgresql.conf has lost the include.
// - standby.signal, on a primary too. It needs no configuration, but a promotion removes it for a
//   moment.
#pragma once

#include <string>

#include "base/status.h"

namespace pgquorum::boot {

// PostgreSQL checks this parameter after it has loaded the libraries, which may add values to it,
// and quotes a value that is still unknown in its fatal error (xlog.c,
// InitializeWalConsistencyChecking).
inline constexpr char kStartGuardSetting[] = "wal_consistency_checking";
inline constexpr char kStartGuardPrefix[] = "\"pgquorum ";
inline constexpr char kStartGuardLine[] =
    "wal_consistency_checking = '\"pgquorum is missing from shared_preload_libraries\", "
    "\"for a copy of a member run pgquorum node detach\"'\n";

inline constexpr char kStandbySignalFile[] = "standby.signal";

// Creates standby.signal unless it exists. It does not fsync, so that a failover need not wait.
Status WriteStandbySignal(const std::string& data_directory);

// Whether standby.signal is pgquorum's, and not one that a user or a backup tool asked for.
bool HasOwnStandbySignal(const std::string& data_directory);

}  // namespace pgquorum::boot

#include "base/pure.h"
