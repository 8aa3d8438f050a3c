// The part of a recovery that concerns fusion tables (docs/design/0052-fusion-archive.md).
#pragma once

#include "cli/backup/replay.h"

namespace pgquorum::cli {

// Makes `event` a cut, if that is what its record holds.
Status DecodeCut(const backup::WalRecord& record, backup::WalEvent& event);

// After the server's own recovery to the plan's cut: makes `place.fusion_storage` from the backup's
// pages and the redo in the WAL, and has the server end the transactions that were open.
Status RecoverFusion(const PgBackRest& repository, const backup::RecoveryPlan& plan,
                     const RecoveryPlace& place, AuxiliaryServer& server,
                     const ProgressSink& progress);

}  // namespace pgquorum::cli
