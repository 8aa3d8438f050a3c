// The part of a recovery that concerns fusion tables (docs/design/0052-fusion-archive.md).
#pragma once

#include <vector>

#include "cli/backup/recovery.h"
#include "backup/noop_records.h"

namespace pgquorum::cli {

// Adds the cuts that it reads to `events`.
backup::NoopReader CutReader(std::vector<backup::WalEvent>& events);

// After the server's own recovery to the plan's cut: makes `place.fusion_storage` from the backup's
// pages and the redo in the WAL, and has the server end the transactions that were open.
Status RecoverFusion(const PgBackRest& repository, const backup::RecoveryPlan& plan,
                     const RecoveryPlace& place, AuxiliaryServer& server,
                     const ProgressSink& progress);

}  // namespace pgquorum::cli
