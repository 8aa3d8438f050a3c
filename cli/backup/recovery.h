// Restores a backup from a repository and replays WAL up to a target.
#pragma once

#include <string>
#include <vector>

#include "cli/backup/replay.h"

namespace pgquorum::cli {

// If it fails because a segment is damaged, `damaged` gets that one's name.
backup::WalReader ArchiveReader(const PgBackRest& repository, const backup::Catalog& catalog,
                                std::string* damaged = nullptr);

class Recovery {
 public:
  // A damaged segment counts as a gap. `repository` must outlast the result.
  static Result<Recovery> Plan(const Installation& installation, const PgBackRest& repository,
                               backup::Target target);
  // With a catalog that was just read. A time in the target must be resolved.
  static Result<Recovery> Plan(const PgBackRest& repository, backup::Catalog catalog,
                               backup::Target target);

  const backup::RecoveryPlan& plan() const { return plan_; }
  const backup::Catalog& catalog() const { return catalog_; }

  // Leaves what ReplayArchive() does, with all configuration inside. If the backup is damaged, the
  // plan changes to an older one. After an error, the caller empties the directories of `place`.
  Status Run(const RecoveryPlace& place, AuxiliaryServer& server, const ProgressSink& progress);

 private:
  Recovery(const PgBackRest& repository, backup::Catalog catalog, backup::Target target)
      : repository_(&repository), catalog_(std::move(catalog)), target_(std::move(target)) {}

  Status Replan();
  Status RestoreFiles(const RecoveryPlace& place, const ProgressSink& progress);
  Status RestoreSoundBackup(const RecoveryPlace& place, const ProgressSink& progress);
  Status RestoreConfiguration(const RecoveryPlace& place) const;
  void RemoveTablespaces() const;

  const PgBackRest* repository_;
  backup::Catalog catalog_;
  backup::Target target_;
  backup::RecoveryPlan plan_;
  std::map<fs::path, fs::path> tablespaces_;  // that pgBackRest has found empty, and filled
};

}  // namespace pgquorum::cli
