// What `pgquorum --backup-work` does for the consensus worker, which starts it and may kill it.
#pragma once

#include <functional>
#include <string>

#include "cli/backup/recovery.h"
#include "backup/records.h"

namespace pgquorum::cli {

// Reads a backup::WorkOrder from standard input. Returns the exit code.
int RunBackupWork();

struct Work {
  const backup::WorkOrder& order;
  Installation installation;
  PgBackRest repository;
  backup::WorkReport& report;

  // Publishes the report with a phase that the worker waits for.
  Status Announce(const std::string& phase, uint32_t percent) const;
  // Publishes the report if this has changed it. The work goes on if that fails.
  void Progress(const std::string& phase, uint32_t percent = 0) const;
  ProgressSink sink() const;
  // Also puts its backups into the report.
  Result<backup::Catalog> ReadCatalog() const;
  // Does the same work on the second repository, if there is one.
  Status OnSecond(const std::function<Status(const Work&)>& action) const;
  // Into the scratch directory.
  Status RecoverCopy(Recovery& recovery, AuxiliaryServer& server) const;
  RecoveryPlace place() const;
  fs::path copy() const { return repository.scratch() / "data"; }
};

// Writes this node's configuration of pgBackRest, and shows that it leads to the repositories.
Status CheckRepositories(const Work& work);
Status TakeBackup(const Work& work);
// On the primary, until it is killed.
Status ServeStandby(const Work& work);
Status VerifyChecksums(const Work& work);
Status VerifyByRestore(const Work& work);
Status ServeFlashback(const Work& work);

int64_t NowMicroseconds();

}  // namespace pgquorum::cli
