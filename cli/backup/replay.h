// Has an auxiliary server replay WAL on restored files.
#pragma once

#include "backup/recovery_plan.h"
#include "cli/backup/auxiliary.h"
#include "cli/backup/pgbackrest.h"

namespace pgquorum::cli {

struct RecoveryPlace {
  fs::path data;                    // empty or missing
  fs::path tablespaces;             // empty: their original paths
  bool create_tablespaces = false;  // WAL may create some, at their original paths
  bool durable = true;
  uint32_t workers = 4;
  fs::path wal = {};             // an empty directory for pg_wal to link to; none by default
  bool standby = false;          // it stays in recovery, and begins no timeline
  fs::path fusion_storage = {};  // empty or missing; only used if the backup has fusion tables
};

// Leaves a server that was shut down cleanly at the plan's target, and whose own
// postgresql.auto.conf and member file are put aside. `progress` gets the number of WAL files so
// far.
Status ReplayArchive(const PgBackRest& repository, const backup::RecoveryPlan& plan,
                     const RecoveryPlace& place, AuxiliaryServer& server,
                     const std::function<void(uint64_t)>& progress);

// The same for files that hold all their WAL. If some pages lack the checksums that the control
// file promises, the result has data checksums off.
Status ReplayOwnWal(const RecoveryPlace& place, AuxiliaryServer& server, bool pages_lack_checksums);

// Puts both back.
Status RestoreNodeFiles(const fs::path& data);

// The directories that a server of this major version has in its tablespaces, by their links.
// A link that leads to none has an empty path.
std::map<fs::path, fs::path> TablespaceDirectories(const fs::path& data,
                                                   const std::string& version);

}  // namespace pgquorum::cli
