// Restores a backup from a repository and replays WAL up to a target.
#pragma once

#include <string>

#include "cli/backup/auxiliary.h"
#include "cli/backup/pgbackrest.h"
#include "backup/recovery_plan.h"

namespace pgquorum::cli {

backup::WalReader ArchiveReader(const Installation& installation, const PgBackRest& repository,
                                const backup::Catalog& catalog);

// Has PostgreSQL read the target's time, if it has one.
Status ResolveTime(const Installation& installation, const fs::path& scratch,
                   backup::Target& target);

Result<backup::RecoveryPlan> PlanRecovery(const Installation& installation,
                                          const PgBackRest& repository, backup::Target target);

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

// Leaves a server that was shut down cleanly, and whose own postgresql.auto.conf and member file
// are put aside. After an error, the caller removes what was written.
Status Recover(const PgBackRest& repository, const backup::RecoveryPlan& plan,
               const RecoveryPlace& place, AuxiliaryServer& server, const ProgressSink& progress);

// The same for files that hold all their WAL.
Status RecoverAlone(const RecoveryPlace& place, AuxiliaryServer& server);

// Puts both back.
Status RestoreNodeFiles(const fs::path& data);

}  // namespace pgquorum::cli
