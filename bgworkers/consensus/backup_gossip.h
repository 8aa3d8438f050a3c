// What the data nodes tell each other of the backup repository and of the job that they run.
#pragma once

#include <string>
#include <vector>

#include "bgworkers/consensus/registry.h"
#include "backup/scheduler.h"

namespace pgquorum::consensus {

inline constexpr char kBackupTopic[] = "backup";
// Present if the node has no data checksums.
inline constexpr char kNoChecksumsTopic[] = "no_checksums";
// Of backup_link.h. The other cluster of a pair hears them too.
// The attempt, and then the certificate unless this end has given up.
inline constexpr char kLinkTopic[] = "backup_link";
// The port and, in a second line, the data directory of a primary that serves a standby cluster.
inline constexpr char kLinkOfferTopic[] = "backup_offer";

struct BackupGossip {
  backup::CheckResult current;
  backup::CheckResult candidate;
  std::string phase;
  uint32_t percent = 0;

  // Empty while there is nothing to tell.
  std::string Encode() const;
  static BackupGossip Of(const NodeState& state, failover::NodeId node);
};

std::vector<backup::Runner> BackupRunners(const NodeState& state);

struct BackupHealth {
  std::string problem;
  int64_t last_backup_us = 0;  // zero: none can be restored
  int64_t pending_jobs = 0;
  bool archive_waits = false;  // of a standby cluster: no recovery window grows
};
BackupHealth JudgeBackups(const backup::BackupState& backups, const NodeState& state);

inline Status NoBackupRepository() {
  return Status::Error("55000", "backups are not configured")
      .WithHint("A superuser starts them with system.configure_backup().");
}

}  // namespace pgquorum::consensus
